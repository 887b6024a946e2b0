// Writes one key at a time with etcd's Go client. cold-writes.ts builds and controls it.
//
// For each line "COUNT RATE" on standard input, it sends that many puts, at most RATE per second unless that is 0. It
// then prints the seconds that they took, and their median latency.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sort"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:], DialTimeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	value := strings.Repeat("v", 256)
	for {
		var count, rate int
		if _, err := fmt.Scan(&count, &rate); err != nil {
			return
		}
		latencies := make([]float64, count)
		start := time.Now()
		for n := range latencies {
			if rate > 0 {
				time.Sleep(time.Until(start.Add(time.Duration(n) * time.Second / time.Duration(rate))))
			}
			sent := time.Now()
			if _, err := client.Put(context.Background(), fmt.Sprintf("/bench/%09d", n%1000), value); err != nil {
				log.Fatal(err)
			}
			latencies[n] = time.Since(sent).Seconds()
		}
		sort.Float64s(latencies)
		fmt.Println(time.Since(start).Seconds(), latencies[count/2])
	}
}
