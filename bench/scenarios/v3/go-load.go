// Generates a closed-loop load with etcd's Go client. go-load.ts builds and controls it.
//
// For each number of seconds on standard input, it runs that long, and prints its calls and their total seconds.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

var (
	operation   = flag.String("operation", "range", "range, put or stm")
	endpoints   = flag.String("endpoints", "", "the URLs over which the connections are spread")
	connections = flag.Int("connections", 1, "the number of connections")
	calls       = flag.Int("calls", 1, "the number of calls in flight")
	keyCount    = flag.Int("keys", 1000, "the number of keys")
	valueBytes  = flag.Int("value-bytes", 256, "the size of each random value")
	certFile    = flag.String("cert", "", "the client certificate")
	keyFile     = flag.String("key", "", "the key of the client certificate")
	user        = flag.String("user", "", "the name of a user, which is also its password")

	values [17]string
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(url string) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{url}, DialTimeout: time.Minute, Username: *user, Password: *user}
	if *certFile != "" {
		certificate, err := tls.LoadX509KeyPair(*certFile, *keyFile)
		check(err)
		// Like the other load generators, it does not verify the server.
		config.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, InsecureSkipVerify: true}
	}
	client, err := clientv3.New(config)
	check(err)
	return client
}

func keyOf(n int) string {
	return fmt.Sprintf("/bench/%08d", n%*keyCount)
}

func send(client *clientv3.Client, operation string, n int) error {
	switch operation {
	case "put":
		_, err := client.Put(context.Background(), keyOf(n), values[n%len(values)])
		return err
	case "range":
		response, err := client.Get(context.Background(), keyOf(n))
		if err == nil && (len(response.Kvs) != 1 || len(response.Kvs[0].Value) != *valueBytes) {
			return errors.New("a response lacks its value")
		}
		return err
	case "stm":
		other := keyOf(rand.Int())
		_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
			stm.Get(keyOf(n))
			stm.Get(other)
			stm.Put(keyOf(n), values[n%len(values)])
			return nil
		})
		return err
	}
	return errors.New("unknown operation")
}

// run keeps calls in flight while isWanted accepts their number, and returns how many it has made.
func run(clients []*clientv3.Client, operation string, inFlight int, isWanted func(n int) bool) int {
	var next int64
	var group sync.WaitGroup
	for i := 0; i < inFlight; i++ {
		group.Add(1)
		go func(client *clientv3.Client) {
			defer group.Done()
			for n := int(atomic.AddInt64(&next, 1)); isWanted(n); n = int(atomic.AddInt64(&next, 1)) {
				check(send(client, operation, n))
			}
		}(clients[i%len(clients)])
	}
	group.Wait()
	return int(next) - inFlight
}

func main() {
	flag.Parse()
	for i := range values {
		bytes := make([]byte, *valueBytes)
		rand.Read(bytes)
		values[i] = string(bytes)
	}
	urls := strings.Split(*endpoints, ",")
	clients := make([]*clientv3.Client, *connections)
	for i := range clients {
		clients[i] = connect(urls[i%len(urls)])
	}
	run(clients, "put", 16, func(n int) bool { return n <= *keyCount })
	for {
		var seconds float64
		if _, err := fmt.Scan(&seconds); err != nil {
			return
		}
		start := time.Now()
		count := run(clients, *operation, *calls, func(int) bool { return time.Since(start).Seconds() < seconds })
		fmt.Println(count, time.Since(start).Seconds())
	}
}
