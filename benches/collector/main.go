// Runs one receiver of the OpenTelemetry Collector, connected directly to its exporter. This omits
// the Collector's service layer and telemetry, which take minutes to build and only add work.
//
//	collector filelog RECEIVER_JSON EXPORTER_JSON   filelog receiver to otlphttp exporter
//	collector otlp RECEIVER_JSON                    OTLP receiver; prints each request as OTLP/JSON
//	collector gateway RECEIVER_JSON EXPORTER_JSON STORAGE_JSON
//	    OTLP receiver to otlphttp exporter, whose queue may name the extension file_storage
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"

	"github.com/open-telemetry/opentelemetry-collector-contrib/extension/storage/filestorage"
	"github.com/open-telemetry/opentelemetry-collector-contrib/receiver/filelogreceiver"
	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/exporter/exportertest"
	"go.opentelemetry.io/collector/exporter/otlphttpexporter"
	"go.opentelemetry.io/collector/extension/extensiontest"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/receiver"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/receiver/receivertest"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func configure(factory component.Factory, text string) component.Config {
	var settings map[string]any
	check(json.Unmarshal([]byte(text), &settings))
	config := factory.CreateDefaultConfig()
	check(confmap.NewFromStringMap(settings).Unmarshal(config))
	return config
}

// extensions is a component.Host.
type extensions map[component.ID]component.Component

func (host extensions) GetExtensions() map[component.ID]component.Component { return host }

func startStorage(config string) extensions {
	factory := filestorage.NewFactory()
	settings := extensiontest.NewNopSettings(factory.Type())
	storage, err := factory.Create(context.Background(), settings, configure(factory, config))
	check(err)
	check(storage.Start(context.Background(), componenttest.NewNopHost()))
	return extensions{component.NewID(factory.Type()): storage}
}

func startExporter(config string, host extensions) consumer.Logs {
	factory := otlphttpexporter.NewFactory()
	settings := exportertest.NewNopSettings(factory.Type())
	exporter, err := factory.CreateLogs(context.Background(), settings, configure(factory, config))
	check(err)
	check(exporter.Start(context.Background(), host))
	return exporter
}

func printer() consumer.Logs {
	next, err := consumer.NewLogs(func(_ context.Context, logs plog.Logs) error {
		line, err := (&plog.JSONMarshaler{}).MarshalLogs(logs)
		fmt.Println(string(line))
		return err
	})
	check(err)
	return next
}

func run(factory receiver.Factory, config string, next consumer.Logs) {
	settings := receivertest.NewNopSettings(factory.Type())
	source, err := factory.CreateLogs(context.Background(), settings, configure(factory, config), next)
	check(err)
	check(source.Start(context.Background(), componenttest.NewNopHost()))
	select {}
}

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "filelog":
		run(filelogreceiver.NewFactory(), args[1], startExporter(args[2], nil))
	case len(args) == 2 && args[0] == "otlp":
		run(otlpreceiver.NewFactory(), args[1], printer())
	case len(args) == 4 && args[0] == "gateway":
		run(otlpreceiver.NewFactory(), args[1], startExporter(args[2], startStorage(args[3])))
	default:
		log.Fatal("see the top of main.go for the arguments")
	}
}
