// spdlog sinks on librdkafka and on OpenTelemetry's SDK.
#pragma once

#include <librdkafka/rdkafkacpp.h>
#include <opentelemetry/exporters/otlp/otlp_http_log_record_exporter_factory.h>
#include <opentelemetry/logs/logger.h>
#include <opentelemetry/sdk/logs/batch_log_record_processor_factory.h>
#include <opentelemetry/sdk/logs/batch_log_record_processor_options.h>
#include <opentelemetry/sdk/logs/logger_provider_factory.h>
#include <spdlog/sinks/base_sink.h>

#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <vector>

// spdlog's own Kafka sink takes no properties, and omits the level and the logger.
class kafka_sink final : public spdlog::sinks::base_sink<std::mutex> {
 public:
  kafka_sink(const std::string &topic, const std::vector<std::string> &properties) {
    std::string error;
    const std::unique_ptr<RdKafka::Conf> conf(RdKafka::Conf::create(RdKafka::Conf::CONF_GLOBAL));
    for (const std::string &property : properties) {
      const auto equals = property.find('=');
      const auto result = conf->set(property.substr(0, equals), property.substr(equals + 1), error);
      if (result != RdKafka::Conf::CONF_OK) {
        throw std::runtime_error(error);
      }
    }

    producer_.reset(RdKafka::Producer::create(conf.get(), error));
    if (!producer_) {
      throw std::runtime_error(error);
    }

    topic_.reset(RdKafka::Topic::create(producer_.get(), topic, nullptr, error));
    if (!topic_) {
      throw std::runtime_error(error);
    }
  }

 private:
  void sink_it_(const spdlog::details::log_msg &message) override {
    spdlog::memory_buf_t line;
    formatter_->format(message, line);
    // A full queue drops the record, which the driver counts.
    producer_->produce(topic_.get(), RdKafka::Topic::PARTITION_UA, RdKafka::Producer::RK_MSG_COPY,
                       line.data(), line.size(), nullptr, nullptr);
  }

  void flush_() override { producer_->flush(-1); }

  std::unique_ptr<RdKafka::Producer> producer_;
  std::unique_ptr<RdKafka::Topic> topic_;
};

// The SDK takes its settings from the environment.
class otel_sink final : public spdlog::sinks::base_sink<std::mutex> {
 public:
  explicit otel_sink(const std::string &scope) {
    namespace sdk = opentelemetry::sdk::logs;
    auto exporter = opentelemetry::exporter::otlp::OtlpHttpLogRecordExporterFactory::Create();
    auto processor = sdk::BatchLogRecordProcessorFactory::Create(std::move(exporter), {});
    provider_ = sdk::LoggerProviderFactory::Create(std::move(processor));
    logger_ = provider_->GetLogger(scope, scope);
  }

 private:
  void sink_it_(const spdlog::details::log_msg &message) override {
    const opentelemetry::nostd::string_view body(message.payload.data(), message.payload.size());
    logger_->EmitLogRecord(opentelemetry::logs::Severity::kInfo, body, message.time);
  }

  void flush_() override { provider_->ForceFlush(); }

  std::unique_ptr<opentelemetry::sdk::logs::LoggerProvider> provider_;
  opentelemetry::nostd::shared_ptr<opentelemetry::logs::Logger> logger_;
};
