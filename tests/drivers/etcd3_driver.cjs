// The client matrix's driver for npm's etcd3. tests/deployment/originals/client_matrix/driver.rs defines the protocol.
"use strict";

const fs = require("node:fs");
const readline = require("node:readline");
const { Etcd3 } = require("etcd3");

const [address, certificates] = process.argv.slice(2);
const read = (name) => fs.readFileSync(`${certificates}/${name}`);
const client = new Etcd3(
  certificates
    ? {
        hosts: `https://${address}`,
        credentials: { rootCertificate: read("ca.crt"), certChain: read("client.crt"), privateKey: read("client.key") },
        auth: { username: "alice", password: "secret" },
      }
    : { hosts: address },
);

const respondError = (error) => console.log("error", JSON.stringify(String(error)));

async function execute(operation, key, value) {
  if (operation === "put") {
    await client.put(key).value(value).exec();
    console.log("put", key);
  } else if (operation === "get") {
    console.log("get", key, await client.get(key).string());
  } else {
    const watcher = await client.watch().key(key).create();
    watcher.on("put", () => console.log("event", key)).on("error", respondError);
    console.log("watch", key);
  }
}

console.log("ready");
readline
  .createInterface({ input: process.stdin })
  .on("line", (line) => execute(...line.split(" ")).catch(respondError))
  .on("close", () => process.exit());
