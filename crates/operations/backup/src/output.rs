//! Prints a command's result as text or JSON.

use crate::args::ArchiveArgs;
use archive::{Moment, Product};
use serde_json::{Value, json};

pub(crate) fn describe_point(product: Product, timeline: u64, moment: Moment) -> String {
    format!("{} on timeline {timeline}", product.describe(moment))
}

pub(crate) fn point_json(product: Product, timeline: u64, moment: Moment) -> Value {
    let mut json = moment_json(product, moment);
    json["timeline"] = timeline.into();
    json
}

pub(crate) fn moment_json(product: Product, moment: Moment) -> Value {
    match product {
        Product::Etcd => json!({"time": moment.time(), "revision": moment.point}),
        Product::ZooKeeper => {
            json!({"time": moment.time(), "zxid": format!("{:#x}", moment.point)})
        }
    }
}

pub(crate) fn print(args: &ArchiveArgs, lines: &[String], json: &Value) {
    if args.format.is_json() {
        println!("{json}");
    } else {
        lines.iter().for_each(|line| println!("{}", storage::escape_controls(line, &[])));
    }
}
