package main

import (
	"bytes"
	"fmt"
	"os"
	"time"

	"github.com/rs/zerolog"
)

// The same as in load.c.
const messageBytes = 100

// documents returns a function that builds with zerolog the documents of load.c's `log_shape`.
func documents(format string, shapes int, hasContext bool) func(number int, line []byte) []byte {
	var out bytes.Buffer
	context := zerolog.New(&out).With()
	timestamp, level, severity, message := "timestamp", "severity_text", "severity_number", "body"
	loggerField := "otel.scope.name"
	if format == "ecs" {
		loggerField = "log.logger"
		timestamp, level, severity, message = "@timestamp", "log.level", "event.severity", "message"
		context = context.Str("ecs.version", "8.11")
	}
	if hasContext {
		context = context.Str(loggerField, loggerName).Str("request_id", requestID)
	}
	zerolog.TimeFieldFormat, zerolog.TimestampFieldName = time.RFC3339Nano, timestamp
	logger := context.Str("host.name", orExit(os.Hostname())).Int("process.pid", os.Getpid()).Logger()
	names := make([][5]string, shapes)
	for shape := range names {
		for index, stem := range []string{"path", "status", "user", "ms", "cached"} {
			names[shape][index] = fmt.Sprint(stem, shape)
		}
	}
	return func(number int, line []byte) []byte {
		name := &names[number%shapes]
		out.Reset()
		logger.Log().Timestamp().Str(level, "INFO").Int(severity, 9).Bytes(message, line[:messageBytes]).
			Str(name[0], "/api/v1/orders").Int(name[1], 200).Int(name[2], number).
			Float64(name[3], float64(number%1000)/8).Bool(name[4], number%2 == 1).Send()
		return bytes.Clone(out.Bytes()[:out.Len()-1])
	}
}
