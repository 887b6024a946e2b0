// A workload for Go's clientv3 and its concurrency package. ../workload.ts describes the output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/pkg/transport"
)

const (
	ttlSeconds = 30
	pause      = 100 * time.Millisecond
	counterKey = "/app/counter"
	accounts   = 5
)

var (
	ctx    = context.Background()
	client = connect()
)

func main() {
	go repeat(useKeys)
	go repeat(putOutside)
	go count()
	go watch()
	go renew()
	go repeat(expire)
	for _, name := range []string{"a", "b", "c"} {
		go repeat(withSession(name, lock))
		go repeat(withSession(name, campaign))
	}
	retry(openAccounts)
	for worker := 0; worker < 3; worker++ {
		go repeat(transfer)
	}
	repeat(audit)
}

func connect() *clientv3.Client {
	var settings struct {
		Endpoints               []string
		CA, Cert, Key, Password string
	}
	must(json.Unmarshal([]byte(os.Args[1]), &settings))
	files := transport.TLSInfo{TrustedCAFile: settings.CA, CertFile: settings.Cert, KeyFile: settings.Key}
	tls, err := files.ClientConfig()
	must(err)
	connected, err := clientv3.New(clientv3.Config{
		Endpoints: settings.Endpoints, TLS: tls, Username: "app", Password: settings.Password,
	})
	must(err)
	return connected
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func repeat(run func(round int) error) {
	for round := 0; ; round++ {
		if err := run(round); err != nil {
			log.Print(err)
		}
		time.Sleep(pause)
	}
}

func retry(run func() error) {
	for err := run(); err != nil; err = run() {
		log.Print(err)
		time.Sleep(pause)
	}
}

func useKeys(round int) error {
	prefix := fmt.Sprintf("/app/keys/%d/", round)
	for _, name := range []string{"b", "a"} {
		if _, err := client.Put(ctx, prefix+name, name); err != nil {
			return err
		}
	}
	listed, err := client.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	if _, err := client.Delete(ctx, prefix, clientv3.WithPrefix()); err != nil {
		return err
	}
	left, err := client.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	var values []string
	for _, pair := range listed.Kvs {
		values = append(values, string(pair.Value))
	}
	fmt.Println("keys", strings.Join(values, ","), left.Count)
	return nil
}

func putOutside(int) error {
	_, err := client.Put(ctx, "/other", "x")
	switch err {
	case nil:
		fmt.Println("outside allowed")
	case rpctypes.ErrPermissionDenied:
		fmt.Println("outside denied")
		return nil
	}
	return err
}

// count compares the key's version, so a retry cannot write a value twice.
func count() {
	repeat(func(round int) error {
		retry(func() error {
			response, err := client.Txn(ctx).
				If(clientv3.Compare(clientv3.Version(counterKey), "=", round)).
				Then(clientv3.OpPut(counterKey, strconv.Itoa(round+1)), clientv3.OpGet(counterKey)).
				Else(clientv3.OpGet(counterKey)).
				Commit()
			if err == nil {
				read := response.Responses[len(response.Responses)-1].GetResponseRange()
				fmt.Println("counted", string(read.Kvs[0].Value))
			}
			return err
		})
		return nil
	})
}

// watch uses a single call, which the library has to resume on other members.
func watch() {
	var start int64
	retry(func() error {
		response, err := client.Get(ctx, counterKey)
		if err != nil {
			return err
		}
		if response.Count == 0 {
			return errors.New("the counter does not exist yet")
		}
		start = response.Kvs[0].CreateRevision
		return nil
	})
	for response := range client.Watch(ctx, counterKey, clientv3.WithRev(start)) {
		must(response.Err())
		for _, event := range response.Events {
			fmt.Println("watched", string(event.Kv.Value))
		}
	}
	log.Fatal("the watch closed")
}

func renew() {
	var lease *clientv3.LeaseGrantResponse
	retry(func() (err error) {
		lease, err = client.Grant(ctx, ttlSeconds)
		return err
	})
	repeat(func(int) error {
		response, err := client.KeepAliveOnce(ctx, lease.ID)
		if err == nil {
			fmt.Println("renewed", response.TTL)
		}
		return err
	})
}

func expire(round int) error {
	key := fmt.Sprintf("/app/expiring/%d", round)
	lease, err := client.Grant(ctx, 2)
	if err != nil {
		return err
	}
	if _, err := client.Put(ctx, key, "x", clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	for exists := true; exists; time.Sleep(pause) {
		response, err := client.Get(ctx, key)
		if err != nil {
			return err
		}
		exists = response.Count > 0
	}
	remaining, err := client.TimeToLive(ctx, lease.ID)
	if err == nil {
		fmt.Println("expired", remaining.TTL)
	}
	return err
}

// withSession gives each round its own lease, and so its own key. A request of a failed round that is applied late
// then cannot affect a later round.
func withSession(name string, run func(string, *concurrency.Session) error) func(int) error {
	return func(int) error {
		session, err := concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
		if err != nil {
			return err
		}
		defer retry(func() error {
			if err := session.Close(); err != rpctypes.ErrLeaseNotFound {
				return err
			}
			return nil
		})
		return run(name, session)
	}
}

func lock(name string, session *concurrency.Session) error {
	mutex := concurrency.NewMutex(session, "/locks/job")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	fmt.Println("lock", name, "enters")
	time.Sleep(pause)
	fmt.Println("lock", name, "leaves")
	return mutex.Unlock(ctx)
}

func campaign(name string, session *concurrency.Session) error {
	election := concurrency.NewElection(session, "/app/election")
	if err := election.Campaign(ctx, name); err != nil {
		return err
	}
	// The cluster names the leader that enters, and the winner names the one that leaves, so both must agree.
	leader, err := election.Leader(ctx)
	if err != nil {
		return err
	}
	fmt.Println("election", string(leader.Kvs[0].Value), "enters")
	time.Sleep(pause)
	fmt.Println("election", name, "leaves")
	return election.Resign(ctx)
}

func accountKey(number int) string {
	return fmt.Sprintf("/app/accounts/%d", number)
}

func openAccounts() error {
	var puts []clientv3.Op
	for number := 0; number < accounts; number++ {
		puts = append(puts, clientv3.OpPut(accountKey(number), "100"))
	}
	_, err := client.Txn(ctx).Then(puts...).Commit()
	return err
}

// transfer takes from the account that all workers share, so that their transactions conflict.
func transfer(int) error {
	_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
		from, to := accountKey(0), accountKey(1+rand.Intn(accounts-1))
		stm.Put(from, strconv.Itoa(balance(stm.Get(from))-1))
		stm.Put(to, strconv.Itoa(balance(stm.Get(to))+1))
		return nil
	})
	if err == nil {
		fmt.Println("transfer committed")
	}
	return err
}

func audit(int) error {
	response, err := client.Get(ctx, "/app/accounts/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	total := 0
	for _, pair := range response.Kvs {
		total += balance(string(pair.Value))
	}
	fmt.Println("total", total)
	return nil
}

func balance(value string) int {
	amount, err := strconv.Atoi(value)
	must(err)
	return amount
}
