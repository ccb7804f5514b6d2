package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// The defaults of etcdctl. The library has no keepalive by default, and would never stop sending requests to a frozen member.
const dialTimeout, keepAliveTime, keepAliveTimeout = 2 * time.Second, 2 * time.Second, 6 * time.Second

const retryPause = 10 * time.Millisecond

func putUntilAcknowledged(client *etcd.Client, key string, timeout time.Duration) {
	for {
		attempt, cancel := context.WithTimeout(context.Background(), timeout)
		_, err := client.Put(attempt, key, value)
		cancel()
		if err == nil {
			return
		}
		time.Sleep(retryPause)
	}
}

// The counterpart of ../../failover/Writers.java, with the same arguments and output. The timeouts are those of a request.
// Each client sends its requests to all members in turn, so it has no member of its own.
func etcdWriters(arguments []string) {
	endpoints := strings.Split(arguments[0], ",")
	timeouts := strings.Split(arguments[1], ",")
	perTimeout := must(strconv.Atoi(arguments[2])) * len(endpoints)
	pause := must(time.ParseDuration(arguments[3] + "ms"))
	warmup := must(time.ParseDuration(arguments[4] + "ms"))

	var measuring, ending atomic.Bool
	time.AfterFunc(warmup, func() {
		measuring.Store(true)
		fmt.Println("ready")

		must(io.ReadAll(os.Stdin))
		ending.Store(true)
	})

	parallel(perTimeout*len(timeouts), func(index int) {
		timeout := must(time.ParseDuration(timeouts[index/perTimeout] + "s"))
		client := must(etcd.New(etcd.Config{
			Endpoints:            endpoints,
			DialTimeout:          dialTimeout,
			DialKeepAliveTime:    keepAliveTime,
			DialKeepAliveTimeout: keepAliveTimeout,
			Logger:               zap.NewNop(),
		}))

		var longestWait time.Duration
		for !ending.Load() {
			began := time.Now()
			putUntilAcknowledged(client, key(index), timeout)
			if measuring.Load() {
				longestWait = max(longestWait, time.Since(began))
			}
			time.Sleep(pause)
		}
		fmt.Printf("{\"timeout_s\": %.0f, \"wait_ms\": %.1f}\n", timeout.Seconds(), 1000*longestWait.Seconds())
	})
}
