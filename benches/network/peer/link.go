package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// link is the state that all proxied connections share.
type link struct {
	delayMs, requestBytes atomic.Int64
	stall                 sync.RWMutex
	isDown                atomic.Bool
}

// listen opens a free local port and prints it.
func listen() net.Listener {
	listener := orExit(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	return listener
}

// serveLink reads commands until its input ends: `stall`, `resume`, `down`, `up`, or a round-trip
// time in milliseconds. It answers each with the request bytes so far.
func serveLink(ports []string) {
	var state link
	for _, port := range ports {
		listener := listen()
		go func() {
			for {
				go state.proxy(orExit(listener.Accept()), port)
			}
		}()
	}
	for {
		var command string
		if _, err := fmt.Scan(&command); err != nil {
			return
		}
		switch command {
		case "stall":
			state.stall.Lock()
		case "resume":
			state.stall.Unlock()
		case "down", "up":
			state.isDown.Store(command == "down")
		default:
			state.delayMs.Store(int64(integer(command)))
		}
		fmt.Println(state.requestBytes.Load())
	}
}

// proxy adds the whole round trip to the responses, so that it never buffers requests.
func (state *link) proxy(client net.Conn, port string) {
	defer client.Close()
	server, err := net.Dial("tcp", "127.0.0.1:"+port)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		defer server.(*net.TCPConn).CloseWrite()
		readAll(client, func(data []byte) {
			if state.isDown.Load() {
				client.Close()
				return
			}
			state.stall.RLock()
			state.requestBytes.Add(int64(len(data)))
			state.stall.RUnlock()
			server.Write(data)
		})
	}()
	previous := make(chan struct{})
	close(previous)
	delay := func(data []byte) {
		text, before, done := string(data), previous, make(chan struct{})
		previous = done
		time.AfterFunc(time.Duration(state.delayMs.Load())*time.Millisecond, func() {
			<-before
			io.WriteString(client, text)
			close(done)
		})
	}
	readAll(server, delay)
	delay(nil)
	<-previous
}

func readAll(source net.Conn, take func([]byte)) {
	buffer := make([]byte, 256<<10)
	for count, err := source.Read(buffer); err == nil; count, err = source.Read(buffer) {
		take(buffer[:count])
	}
}

// serveSinks prints the HTTP port and the syslog port, and serves until its input ends.
func serveSinks([]string) {
	go http.Serve(listen(), http.HandlerFunc(func(out http.ResponseWriter, request *http.Request) {
		io.Copy(io.Discard, request.Body)
		if request.URL.Path == "/_bulk" {
			io.WriteString(out, `{"errors":false}`)
		}
	}))
	syslog := listen()
	go func() {
		for {
			connection := orExit(syslog.Accept())
			go func() {
				defer connection.Close()
				readAll(connection, func([]byte) {})
			}()
		}
	}()
	io.Copy(io.Discard, os.Stdin)
}
