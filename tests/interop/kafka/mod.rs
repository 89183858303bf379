//! `kafka://` against software that other people wrote: Apache Kafka of two releases, kfake,
//! librdkafka's mock cluster. What was accepted is read back by a consumer that is not ours.

mod anew;
mod chaos;
mod consumers;
mod dump;
mod exactly_once;
mod example;
mod injected;
mod interceptor;
mod keyed;
mod last_sequences;
mod model;
mod moved;
mod peers;
mod poison;
mod real;
mod records;
mod relay;
mod remade;
mod restarted;
mod secured;
mod slow;
