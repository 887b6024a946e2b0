// The application on etcd's Go client. ../application.ts describes its settings and its reports.
package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"go.etcd.io/etcd/pkg/transport"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	callTimeout = 30 * time.Second
	// The pause before a new watch or session replaces one that has ended.
	pause       = 100 * time.Millisecond
	fillWriters = 32
)

type fields map[string]interface{}

var (
	settings struct {
		Endpoints                         []string
		CA, Cert, Key, User, PasswordFile string
		Keys, Lock, Incarnation           string
		Contenders, TTLSeconds            int
		WritePauseMs, WriteWaitMs         time.Duration
		SeenRevision                      int64
		// If set, the program only writes this many keys, and exits.
		Fill *struct{ Count, SizeBytes int64 }
	}
	background  = context.Background()
	stopping, _ = signal.NotifyContext(background, syscall.SIGTERM)
	output      sync.Mutex
)

func main() {
	must(json.Unmarshal([]byte(os.Args[1]), &settings))
	if settings.Fill != nil {
		fill(connect())
		return
	}
	clients := make([]*clientv3.Client, settings.Contenders)
	for at := range clients {
		clients[at] = connect()
	}
	if settings.SeenRevision == 0 {
		must(list(clients[0]))
	}
	go watch(clients[0])

	var work sync.WaitGroup
	start := func(task func()) {
		work.Add(1)
		go func() { defer work.Done(); task() }()
	}
	for at, client := range clients {
		at, client := at, client
		start(func() {
			for !contend(client, at) {
				time.Sleep(pause)
			}
		})
		start(func() {
			for count := 0; stopping.Err() == nil; count++ {
				key := fmt.Sprintf("%s%s-%d-%d", settings.Keys, settings.Incarnation, at, count)
				returned, done := context.WithTimeout(background, settings.WriteWaitMs*time.Millisecond)
				start(func() { put(client, key); done() })
				<-returned.Done()
				time.Sleep(settings.WritePauseMs * time.Millisecond)
			}
		})
	}
	work.Wait()
	report("stopped", fields{})
	select {}
}

func connect() *clientv3.Client {
	files := transport.TLSInfo{TrustedCAFile: settings.CA, CertFile: settings.Cert, KeyFile: settings.Key}
	tls, err := files.ClientConfig()
	must(err)
	password, err := os.ReadFile(settings.PasswordFile)
	must(err)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: settings.Endpoints, TLS: tls, Username: settings.User, Password: string(password),
		DialTimeout: callTimeout,
		DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(closeRejectedWatches)},
	})
	must(err)
	return client
}

// closeRejectedWatches avoids a panic in client 3.4. If a lagging etcd member rejects a watch's new token, the client opens
// a second stream and leaves the first open. When etcd stops, it resumes the watch once for each stream, and panics on the
// second response. kv never rejects a watch in this way, so its streams are unaffected.
func closeRejectedWatches(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, cancel := context.WithCancel(ctx)
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		cancel()
		return nil, err
	}
	return closingStream{stream, cancel}, nil
}

type closingStream struct {
	grpc.ClientStream
	cancel context.CancelFunc
}

func (stream closingStream) RecvMsg(message interface{}) error {
	err := stream.ClientStream.RecvMsg(message)
	if response, isWatch := message.(*pb.WatchResponse); isWatch && err == nil {
		switch response.CancelReason {
		case rpctypes.ErrGRPCInvalidAuthToken.Error(), rpctypes.ErrGRPCAuthOldRevision.Error():
			err = status.Error(codes.Unavailable, response.CancelReason)
		}
	}
	if err != nil {
		stream.cancel()
	}
	return err
}

func fill(client *clientv3.Client) {
	var next int64
	var writers sync.WaitGroup
	for writer := 0; writer < fillWriters; writer++ {
		writers.Add(1)
		go func() {
			defer writers.Done()
			random := make([]byte, settings.Fill.SizeBytes/2)
			for at := atomic.AddInt64(&next, 1); at <= settings.Fill.Count; at = atomic.AddInt64(&next, 1) {
				rand.Read(random)
				_, err := client.Put(background, fmt.Sprint(settings.Keys, at), hex.EncodeToString(random))
				must(err)
			}
		}()
	}
	writers.Wait()
}

func put(client *clientv3.Client, key string) {
	ctx, cancel := context.WithTimeout(background, callTimeout)
	defer cancel()
	startMs := time.Now().UnixMilli()
	if _, err := client.Put(ctx, key, key); !failed("put", err) {
		report("acknowledged", fields{"key": key, "startMs": startMs, "endMs": time.Now().UnixMilli()})
	}
}

// watch requires a leader, as Kubernetes does, and reads the keys again after a compaction.
func watch(client *clientv3.Client) {
	for ; ; time.Sleep(pause) {
		ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(background))
		err, isCompacted := errors.New("the channel closed"), false
		from := clientv3.WithRev(settings.SeenRevision + 1)
		for response := range client.Watch(ctx, settings.Keys, clientv3.WithPrefix(), from) {
			if response.Err() != nil {
				err, isCompacted = response.Err(), response.CompactRevision != 0
			}
			for _, event := range response.Events {
				settings.SeenRevision = event.Kv.ModRevision
				report("event", fields{"key": string(event.Kv.Key), "revision": event.Kv.ModRevision})
			}
		}
		cancel()
		report("ended watch", fields{"error": err.Error()})
		if isCompacted {
			report("gap", fields{"error": err.Error()})
			failed("get", list(client))
		}
	}
}

func list(client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(background, callTimeout)
	defer cancel()
	response, err := client.Get(ctx, settings.Keys, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	keys := []string{}
	for _, pair := range response.Kvs {
		keys = append(keys, string(pair.Key))
	}
	settings.SeenRevision = response.Header.Revision
	report("listed", fields{"keys": keys, "revision": response.Header.Revision})
	return nil
}

// contend opens a session and holds the lock until the program stops. It returns whether it got that far.
func contend(client *clientv3.Client, contender int) bool {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(settings.TTLSeconds))
	if failed("grant", err) {
		return false
	}
	defer session.Orphan()
	alive, cancel := context.WithCancel(background)
	defer cancel()
	go func() { <-session.Done(); cancel() }()

	// Unlock forgets the key even if it fails. A restore can leave the key without its lease.
	defer func() {
		ctx, cancel := context.WithTimeout(background, callTimeout)
		defer cancel()
		_, err := client.Delete(ctx, fmt.Sprintf("%s/%x", settings.Lock, session.Lease()))
		failed("unlock", err)
	}()
	report("waiting", fields{"contender": contender})
	err = concurrency.NewMutex(session, settings.Lock).Lock(alive)
	if err == nil && alive.Err() == nil {
		report("acquired", fields{"contender": contender})
		select {
		case <-stopping.Done():
		case <-alive.Done():
		}
		report("released", fields{"contender": contender})
	}
	if alive.Err() != nil {
		report("lost session", fields{"error": "the lease expired or is unknown"})
		return false
	}
	return !failed("lock", err)
}

func failed(call string, err error) bool {
	if err != nil {
		report("failed call", fields{"error": call + ": " + err.Error()})
	}
	return err != nil
}

func report(kind string, line fields) {
	line["type"] = kind
	output.Lock()
	defer output.Unlock()
	must(json.NewEncoder(os.Stdout).Encode(line))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
