// A worker on stock gRPC stubs. Usage: worker RUN WORKER. See docs/use/own-client.md.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"sync/atomic"
	"time"

	pb "worker/gen/gossip/v1"
)

const (
	leaseMs = 10_000
	// The lease without the drift margin of 10 %.
	usable = leaseMs * time.Millisecond * 9 / 10
)

var (
	leaseLost     = []string{"FENCE_MISMATCH", "LEASE_EXPIRED", "SHARD_TERMINAL", "SHARD_PARKED"}
	errNotRenewed = errors.New("the lease was not renewed in time")
)

func allKeys() (keys [][]byte) {
	for number := range 200 {
		keys = append(keys, fmt.Appendf(nil, "%03d", number))
	}
	return keys
}

// Replace this and allKeys with your own work. Pass the fence to your storage.
func process(key []byte, fence uint64) {
	fmt.Println(string(key), fence)
	time.Sleep(50 * time.Millisecond)
}

type worker struct {
	shards            pb.ShardServiceClient
	runs              pb.RunServiceClient
	tenant, run, name string
}

func opID() string {
	id := make([]byte, 16)
	rand.Read(id)
	return hex.EncodeToString(id)
}

func needs(grant *pb.GrantResponse, key []byte) bool {
	isDone := grant.Cursor != nil && bytes.Compare(key, grant.Cursor.Key) <= 0
	isBeforeEnd := len(grant.Range.End) == 0 || bytes.Compare(key, grant.Range.End) < 0
	return !isDone && bytes.Compare(grant.Range.Start, key) <= 0 && isBeforeEnd
}

func (w worker) renew(ctx context.Context, lease *pb.Lease, validUntil *atomic.Pointer[time.Time]) error {
	// Read the clock before the first attempt, because a retry may return that attempt's response.
	until := time.Now().Add(usable)
	request := &pb.RenewRequest{Tenant: w.tenant, Run: w.run, OpId: opID(), Lease: lease, LeaseMs: leaseMs}
	_, err := w.shards.Renew(ctx, request)
	if err != nil {
		until = time.Time{}
	}
	validUntil.Store(&until)
	return err
}

func (w worker) workOn(ctx context.Context, grant *pb.GrantResponse) error {
	ctx, stopRenewing := context.WithCancel(ctx)
	defer stopRenewing()
	lease := grant.Lease
	var validUntil atomic.Pointer[time.Time]
	// The claim may have been queued, so the age of its lease is unknown.
	if err := w.renew(ctx, lease, &validUntil); err != nil {
		return err
	}
	go func() {
		for range time.Tick(usable / 3) {
			if w.renew(ctx, lease, &validUntil) != nil {
				return
			}
		}
	}()
	for _, key := range allKeys() {
		if !needs(grant, key) {
			continue
		}
		if time.Now().After(*validUntil.Load()) {
			return errNotRenewed
		}
		process(key, lease.Fence+grant.FenceOffset)
		cursor := &pb.Cursor{Key: key}
		checkpoint := &pb.CheckpointRequest{Tenant: w.tenant, Run: w.run, OpId: opID(), Lease: lease, Cursor: cursor}
		if _, err := w.shards.Checkpoint(ctx, checkpoint); err != nil {
			return err
		}
	}
	_, err := w.shards.Complete(ctx, &pb.CompleteRequest{Tenant: w.tenant, Run: w.run, OpId: opID(), Lease: lease})
	return err
}

func (w worker) workOnNextShard(ctx context.Context) error {
	grant, err := w.shards.Claim(ctx, &pb.ClaimRequest{
		Tenant: w.tenant, Run: w.run, OpId: opID(), Worker: w.name, LeaseMs: leaseMs, WaitMs: 2000,
	})
	if reason(err) == "NO_SHARD_FREE" {
		_, err = w.runs.CompleteRun(ctx, &pb.CompleteRunRequest{Tenant: w.tenant, Run: w.run, OpId: opID()})
		return err
	}
	if err != nil {
		return err
	}
	if err = w.workOn(ctx, grant); err != nil {
		log.Printf("left %s: %v", grant.Lease.Shard, err)
		// Leases do not age during an outage, so this one may still be live. If not, the release is rejected.
		_, _ = w.shards.Release(ctx, &pb.ReleaseRequest{Tenant: w.tenant, Run: w.run, OpId: opID(), Lease: grant.Lease})
	}
	return err
}

func (w worker) work(ctx context.Context) error {
	// The timeout reports a wrong address. Later calls wait for the end of an outage.
	start, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	found, err := w.runs.GetRun(start, &pb.GetRunRequest{Tenant: w.tenant, Run: w.run})
	if err != nil {
		return err
	}
	if bytes.HasPrefix(found.Run.Metadata, []byte(`{"gossip_job":`)) {
		return fmt.Errorf("%s is a job: use `gossipctl work`", w.run)
	}
	for {
		err := w.workOnNextShard(ctx)
		if reason(err) == "RUN_ENDED" {
			return nil
		}
		isLost := errors.Is(err, errNotRenewed) || slices.Contains(leaseLost, reason(err))
		if err != nil && !isLost && reason(err) != "RUN_UNFINISHED" {
			return err
		}
	}
}

func main() {
	endpoints := os.Getenv("GOSSIP_ENDPOINTS")
	if len(os.Args) != 3 || endpoints == "" {
		log.Fatal("usage: GOSSIP_ENDPOINTS=HOST:PORT,... worker RUN WORKER")
	}
	nodes, err := connect(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	w := worker{
		shards: pb.NewShardServiceClient(nodes),
		runs:   pb.NewRunServiceClient(nodes),
		tenant: cmp.Or(os.Getenv("GOSSIP_TENANT"), "default"),
		run:    os.Args[1],
		name:   os.Args[2],
	}
	if err := w.work(context.Background()); err != nil {
		log.Fatalln(reason(err), err)
	}
}
