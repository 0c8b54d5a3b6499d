# Three ZooKeeper servers on one machine, for evaluation only: the machine is a single point of failure.
x-zookeeper: &zookeeper
  image: quorate:0.5.0
  restart: unless-stopped
  healthcheck:
    test: ["CMD", "zkServer.sh", "status"]
    interval: 10s
    timeout: 10s
    start_period: 30s

services:
  zoo1:
    <<: *zookeeper
    hostname: zoo1
    environment:
      ZOO_MY_ID: 1
      ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
    ports: ["127.0.0.1:2181:2181"]
    volumes: ["data1:/data", "log1:/datalog"]

  zoo2:
    <<: *zookeeper
    hostname: zoo2
    environment:
      ZOO_MY_ID: 2
      ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
    ports: ["127.0.0.1:2281:2181"]
    volumes: ["data2:/data", "log2:/datalog"]

  zoo3:
    <<: *zookeeper
    hostname: zoo3
    environment:
      ZOO_MY_ID: 3
      ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
    ports: ["127.0.0.1:2381:2181"]
    volumes: ["data3:/data", "log3:/datalog"]

volumes:
  data1:
  log1:
  data2:
  log2:
  data3:
  log3:
