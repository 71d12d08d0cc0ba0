package frontend_test

import (
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/go-sql-driver/mysql"
)

// recordFormat is a line of a recording: the connection, the error code or 0, and the statement.
const recordFormat = "%d %d %q\n"

// recorder is a proxy for the MySQL protocol that records statements and their error codes.
type recorder struct {
	mu    sync.Mutex
	lines strings.Builder
}

// record calls run with the port of a proxy to the frontend, and returns the recording.
func (s *system) record(run func(port string)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	var r recorder
	var running sync.WaitGroup
	defer running.Wait()
	defer l.Close()
	running.Go(func() {
		for id := 1; ; id++ {
			client, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				if err := r.forward(id, client, s.sqlAddr); err != nil {
					s.t.Error(err)
				}
			})
		}
	})
	run(strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lines.String()
}

// forward connects client with the server at addr until one of them closes the connection.
func (r *recorder) forward(id int, client net.Conn, addr string) error {
	const comInitDB, comQuery, errorPacket = 2, 3, 0xff
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return errors.Join(err, client.Close())
	}
	var pending string
	var requests sync.WaitGroup
	defer requests.Wait()
	requests.Go(func() {
		r.copyPackets(server, client, func(sequence byte, payload []byte) {
			switch {
			case sequence == 0 && payload[0] == comQuery:
				pending = string(payload[1:])
			case sequence == 0 && payload[0] == comInitDB:
				pending = "USE " + string(payload[1:])
			}
		})
	})
	r.copyPackets(client, server, func(_ byte, payload []byte) {
		if pending == "" {
			return
		}
		var code uint16
		if payload[0] == errorPacket {
			code = binary.LittleEndian.Uint16(payload[1:])
		}
		fmt.Fprintf(&r.lines, recordFormat, id, code, pending)
		pending = ""
	})
	return nil
}

// copyPackets copies packets until an error occurs, and closes dst. It calls observe under r.mu.
func (r *recorder) copyPackets(dst, src net.Conn, observe func(sequence byte, payload []byte)) {
	defer dst.Close()
	for {
		var header [4]byte
		if _, err := io.ReadFull(src, header[:]); err != nil {
			return
		}
		payload := make([]byte, binary.LittleEndian.Uint32(header[:])&0xffffff)
		if _, err := io.ReadFull(src, payload); err != nil {
			return
		}
		r.mu.Lock()
		observe(header[3], payload)
		r.mu.Unlock()
		if _, err := dst.Write(append(header[:], payload...)); err != nil {
			return
		}
	}
}

// replay sends the statements of a recording, and compares their error codes.
func (s *system) replay(recording string) {
	connections := map[int]*sql.DB{}
	for line := range strings.Lines(recording) {
		var id int
		var want, got uint16
		var statement string
		if _, err := fmt.Sscanf(line, recordFormat, &id, &want, &statement); err != nil {
			s.t.Fatalf("%s: %v", line, err)
		}
		if connections[id] == nil {
			connections[id] = s.openConnection()
		}
		_, err := connections[id].Exec(statement)
		if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
			got = e.Number
		}
		if got != want || err != nil && got == 0 {
			s.t.Fatalf("%q: %v, want error code %d", statement, err, want)
		}
	}
}

// openConnection returns a single connection that accepts several statements at once.
func (s *system) openConnection() *sql.DB {
	db, err := sql.Open("mysql", "root@tcp("+s.sqlAddr+")/public?multiStatements=true")
	if err != nil {
		s.t.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	s.t.Cleanup(func() { _ = db.Close() })
	return db
}
