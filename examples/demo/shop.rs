//! The example service for `make demo-control`. It has one high-volume log statement, and a `db`
//! logger that logs at DEBUG level.

use std::time::Duration;

use logdrive::{Client, Logger};

fn main() -> Result<(), logdrive::Error> {
    let client = Client::from_env()?;
    let (db, web) = (client.named("db"), client.named("web"));
    for order in 1..u64::MAX {
        serve(&web, &db, order);
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

fn serve(web: &Logger, db: &Logger, order: u64) {
    logdrive::debug!(web, "parsing order {}", order);
    for item in 0..50 {
        logdrive::info!(web, "cache miss for item {}", item);
    }
    if order.is_multiple_of(20) {
        logdrive::debug!(db, "commit of order {} took {} ms", order, order % 7);
        logdrive::info!(web, "{} orders served", order);
    }
}
