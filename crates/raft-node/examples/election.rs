//! Elects one leader among several processes.

use raft_node::{Node, Options, parse_peers, tokio};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, id, dir, peers] = &args[..] else {
        return Err("usage: election ID DIR ID=HOST:PORT,...".into());
    };
    let node = Node::start(Options::new(id.parse()?, dir, parse_peers(peers)?), ()).await?;

    let mut watch = node.leadership();
    let report = async {
        while let Some(leadership) = watch.next().await {
            match (leadership.token, leadership.leader) {
                (Some(token), _) => println!("leading with fencing token {token}"),
                (None, Some(leader)) => println!("member {leader} is elected"),
                (None, None) => println!("no leader"),
            }
        }
    };
    tokio::select! {
        () = report => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    Ok(node.stop().await?)
}
