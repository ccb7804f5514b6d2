// Generates the loads that `oxkeeper bench` lacks. Each session has its own connection and one outstanding request.
//
//	client etcd-put|etcd-get|sync-get SESSIONS WARMUP_SECONDS SECONDS HOST:PORT,...
//
// It prints an empty line when the measurement starts, another when it ends, and then a JSON report.
// writers.go has the load etcd-writers of the failover benchmark.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

// The defaults of `oxkeeper bench`.
const keys, valueBytes = 1000, 100

var value = strings.Repeat("x", valueBytes)

type session interface {
	create(key string)
	read(key string)
	close()
}

type etcdSession struct{ client *etcd.Client }

func (s etcdSession) create(key string) { must(s.client.Put(context.Background(), key, value)) }
func (s etcdSession) close()            { s.client.Close() }

// etcd's reads are linearizable by default.
func (s etcdSession) read(key string) {
	if must(s.client.Get(context.Background(), key)).Count != 1 {
		log.Fatalf("%s is missing", key)
	}
}

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func key(number int) string { return fmt.Sprintf("/oxkeeper-bench-key-k%010d", number) }

func parallel(count int, work func(index int)) {
	var group sync.WaitGroup
	group.Add(count)
	for index := range count {
		go func() { work(index); group.Done() }()
	}
	group.Wait()
}

// Returns the sorted latencies of the requests that ended after the warm-up, and the time in which they ended.
func measure(sessions []session, request func(session, string), warmup, duration time.Duration) ([]time.Duration, time.Duration) {
	var started, ended atomic.Bool
	elapsed := make(chan time.Duration)
	time.AfterFunc(warmup, func() {
		began := time.Now()
		started.Store(true)
		fmt.Println()
		time.Sleep(duration)
		ended.Store(true)
		fmt.Println()
		elapsed <- time.Since(began)
	})
	latencies := make([][]time.Duration, len(sessions))
	parallel(len(sessions), func(index int) {
		for !ended.Load() {
			began := time.Now()
			request(sessions[index], key(rand.Intn(keys)))
			if started.Load() && !ended.Load() {
				latencies[index] = append(latencies[index], time.Since(began))
			}
		}
	})
	all := slices.Concat(latencies...)
	slices.Sort(all)
	return all, <-elapsed
}

func main() {
	if len(os.Args) == 7 && os.Args[1] == "etcd-writers" {
		etcdWriters(os.Args[2:])
		return
	}

	requests := map[string]func(session, string){"etcd-put": session.create, "etcd-get": session.read, "sync-get": session.read}
	if len(os.Args) != 6 || requests[os.Args[1]] == nil {
		log.Fatal("usage: client etcd-put|etcd-get|sync-get SESSIONS WARMUP_SECONDS SECONDS HOST:PORT,...")
	}
	load, addresses := os.Args[1], strings.Split(os.Args[5], ",")
	sessions := make([]session, must(strconv.ParseUint(os.Args[2], 10, 16)))
	warmup, duration := must(time.ParseDuration(os.Args[3]+"s")), must(time.ParseDuration(os.Args[4]+"s"))
	time.AfterFunc(warmup+duration+time.Minute, func() { log.Fatal("the servers do not answer") })
	// One thread, like `oxkeeper bench`, and rare collections leave the most CPU time to the servers.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(1000)

	parallel(len(sessions), func(index int) {
		if address := addresses[index%len(addresses)]; load == "sync-get" {
			sessions[index] = openZooKeeper(address)
		} else {
			sessions[index] = etcdSession{must(etcd.New(etcd.Config{Endpoints: []string{address}}))}
		}
		for number := index; number < keys; number += len(sessions) {
			sessions[index].create(key(number))
		}
	})
	latencies, elapsed := measure(sessions, requests[load], warmup, duration)
	count := len(latencies)
	if count == 0 {
		log.Fatal("no request ended in the measured time")
	}
	parallel(len(sessions), func(index int) { sessions[index].close() })
	fmt.Printf("%s\n", must(json.Marshal(map[string]any{
		"ops": count, "ops_per_s": float64(count) / elapsed.Seconds(),
		"latency_us": map[string]int64{"p50": latencies[count/2].Microseconds(), "p99": latencies[count*99/100].Microseconds()},
	})))
}
