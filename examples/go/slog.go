// Sends the lines of slog's JSON handler through the C ABI. Needs Go 1.27 and the installed C library:
//
//	go run slog.go 'receivers://127.0.0.1:9092/app-logs?name=shop'
package main

// #cgo pkg-config: logdrive
// #include <logdrive.h>
import "C"

import (
	"bytes"
	"encoding/json"
	"errors"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// writer logs each line of a slog.JSONHandler as one record.
type writer struct{ logger *C.logdrive_logger }

func (w writer) Write(line []byte) (int, error) {
	// Only what precedes the message is parsed, because an attribute may be named "level" too.
	start, _, _ := bytes.Cut(line, []byte(`,"msg":`))
	head := struct {
		Time  time.Time
		Level slog.Level
	}{Time: time.Now()}
	// A line whose names ReplaceAttr has changed is still sent, as INFO.
	_ = json.Unmarshal(append(slices.Clip(start), '}'), &head)

	// The named levels of slog are four apart, and INFO is 0.
	severity := min(max((head.Level+8)/4, C.LOGDRIVE_SEVERITY_TRACE), C.LOGDRIVE_SEVERITY_FATAL)
	text := bytes.TrimSuffix(line, []byte("\n"))
	code := C.logdrive_log_at(w.logger, C.int32_t(severity), C.uint64_t(head.Time.UnixNano()),
		(*C.char)(unsafe.Pointer(unsafe.SliceData(text))), C.size_t(len(text)), nil, 0, nil)
	if code != C.LOGDRIVE_OK {
		return 0, errors.New(C.GoString(C.logdrive_strerror(code)))
	}
	return len(line), nil
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: slog URL")
	}
	// An output that sends JSON takes each line as its document.
	os.Setenv("LOGDRIVE_PASSTHROUGH", "true")

	var client *C.logdrive_client
	var reason [512]C.char
	if C.logdrive_open_for_sink(C.CString(os.Args[1]), &client, &reason[0], C.size_t(len(reason))) != C.LOGDRIVE_OK {
		log.Fatal(C.GoString(&reason[0]))
	}
	var stream *C.logdrive_logger
	if code := C.logdrive_stream(client, nil, &stream); code != C.LOGDRIVE_OK {
		log.Fatal(C.GoString(C.logdrive_strerror(code)))
	}

	// Go runs no C exit handlers. Call this before os.Exit and log.Fatal too, which skip the defer.
	closeClient := sync.OnceFunc(func() { C.logdrive_close(client, 5000) })
	defer closeClient()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go func() {
		received := <-signals
		closeClient()
		os.Exit(128 + int(received.(syscall.Signal)))
	}()

	logger := slog.New(slog.NewJSONHandler(writer{stream}, nil)).With("app", "shop")
	logger.WithGroup("request").Warn("hello from Go", "path", "/cart", "status", 503)
}
