package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"log"
	"net"
)

const (
	opCreate, opGetData, opSync, opCloseSession = 1, 4, 9, -11
	allPermissions, ephemeral, timeoutMs        = 31, 1, 30000
)

// Sends getData without waiting for the reply to sync, as the Java client allows and the Go library does not.
type zooKeeperSession struct {
	socket net.Conn
	reader *bufio.Reader
	xid    int
}

func frame(fields ...any) []byte {
	out := make([]byte, 4, 128)
	for _, field := range fields {
		switch field := field.(type) {
		case byte:
			out = append(out, field)
		case int:
			out = binary.BigEndian.AppendUint32(out, uint32(field))
		case int64:
			out = binary.BigEndian.AppendUint64(out, uint64(field))
		case string:
			out = append(binary.BigEndian.AppendUint32(out, uint32(len(field))), field...)
		}
	}
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	return out
}

func openZooKeeper(address string) session {
	socket := must(net.Dial("tcp", address))
	s := &zooKeeperSession{socket: socket, reader: bufio.NewReader(socket)}
	must(socket.Write(frame(0, int64(0), timeoutMs, int64(0), string(make([]byte, 16)), byte(0))))
	s.receive()
	return s
}

func (s *zooKeeperSession) receive() []byte {
	reply := make([]byte, 4+binary.BigEndian.Uint32(must(s.reader.Peek(4))))
	must(io.ReadFull(s.reader, reply))
	return reply[4:]
}

// Sends the requests with one write, and waits for their replies.
func (s *zooKeeperSession) call(requests ...[]any) {
	var out []byte
	for _, request := range requests {
		s.xid++
		out = append(out, frame(append([]any{s.xid}, request...)...)...)
	}
	must(s.socket.Write(out))
	for _, request := range requests {
		if code := int32(binary.BigEndian.Uint32(s.receive()[12:])); code != 0 {
			log.Fatalf("request %v failed with error %d", request, code)
		}
	}
}

func (s *zooKeeperSession) create(key string) {
	s.call([]any{opCreate, key, value, 1, allPermissions, "world", "anyone", ephemeral})
}

func (s *zooKeeperSession) read(key string) {
	s.call([]any{opSync, key}, []any{opGetData, key, byte(0)})
}

func (s *zooKeeperSession) close() { s.call([]any{opCloseSession}) }
