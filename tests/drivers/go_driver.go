// The client matrix's driver for go-zookeeper and etcd's clientv3.
// tests/deployment/originals/client_matrix/driver.rs defines the protocol.
//
// Usage: go-driver zookeeper|etcd ADDRESS [CERTIFICATES]
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	user     = "alice"
	password = "secret"
)

// A client's calls block, so each request has a goroutine.
type client interface {
	put(key, value string) error
	get(key string) ([]byte, error)
	// watch returns when the watch is set. The returned function waits for its event.
	watch(key string) (func() error, error)
}

func main() {
	var config *tls.Config
	if len(os.Args) > 3 {
		dir := os.Args[3]
		identity := must(tls.LoadX509KeyPair(dir+"/client.crt", dir+"/client.key"))
		config = &tls.Config{Certificates: []tls.Certificate{identity}, RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(dir + "/ca.crt")))
	}
	connect := connectEtcd
	if os.Args[1] == "zookeeper" {
		connect = connectZooKeeper
	}
	c := must(connect(os.Args[2], config))
	fmt.Println("ready")

	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		go func(words []string) {
			if err := execute(c, words); err != nil {
				fmt.Printf("error %q\n", err)
			}
		}(strings.Fields(lines.Text()))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func execute(c client, words []string) error {
	key := words[1]
	switch words[0] {
	case "put":
		return respond(c.put(key, words[2]), "put", key)
	case "get":
		value, err := c.get(key)
		return respond(err, "get", key, string(value))
	default:
		wait, err := c.watch(key)
		if err != nil {
			return err
		}
		fmt.Println("watch", key)
		return respond(wait(), "event", key)
	}
}

// respond prints the response of a call that has succeeded.
func respond(err error, words ...string) error {
	if err == nil {
		fmt.Println(strings.Join(words, " "))
	}
	return err
}

type zooKeeper struct{ conn *zk.Conn }

func connectZooKeeper(address string, config *tls.Config) (client, error) {
	dial := net.DialTimeout
	if config != nil {
		dial = func(network, address string, _ time.Duration) (net.Conn, error) {
			return tls.Dial(network, address, config)
		}
	}
	conn, _, err := zk.Connect([]string{address}, 30*time.Second, zk.WithDialer(dial))
	if err == nil && config != nil {
		err = conn.AddAuth("digest", []byte(user+":"+password))
	}
	return zooKeeper{conn}, err
}

func (z zooKeeper) put(key, value string) error {
	_, err := z.conn.Set(key, []byte(value), -1)
	return err
}

func (z zooKeeper) get(key string) ([]byte, error) {
	value, _, err := z.conn.Get(key)
	return value, err
}

func (z zooKeeper) watch(key string) (func() error, error) {
	_, _, events, err := z.conn.GetW(key)
	return func() error { return (<-events).Err }, err
}

type etcd struct{ client *clientv3.Client }

func connectEtcd(address string, config *tls.Config) (client, error) {
	options := clientv3.Config{Endpoints: []string{address}}
	if config != nil {
		options.TLS, options.Username, options.Password = config, user, password
	}
	c, err := clientv3.New(options)
	return etcd{c}, err
}

func (e etcd) put(key, value string) error {
	_, err := e.client.Put(context.Background(), key, value)
	return err
}

func (e etcd) get(key string) ([]byte, error) {
	response, err := e.client.Get(context.Background(), key)
	if err != nil || len(response.Kvs) == 0 {
		return nil, err
	}
	return response.Kvs[0].Value, nil
}

func (e etcd) watch(key string) (func() error, error) {
	responses := e.client.Watch(context.Background(), key, clientv3.WithCreatedNotify())
	next := func(events int) error {
		response, isOpen := <-responses
		if !isOpen || response.Canceled || len(response.Events) != events {
			return fmt.Errorf("unexpected watch response: %+v", response)
		}
		return nil
	}
	return func() error { return next(1) }, next(0)
}
