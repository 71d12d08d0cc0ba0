package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
	"github.com/metasrv/metasrv/internal/loadgen"
)

// placement selects the zone of the clients.
type placement int

const (
	nearLeader placement = iota
	nearFollower
	// nearRegionLeader is the same as nearLeader for etcd.
	nearRegionLeader
)

// zonesLoad describes clients that repeat one request. They share a client object.
type zonesLoad struct {
	request func(*storeClient) requestFunc
	clients int
	place   placement
	// pauses makes the clients independent: each waits for a random time after a response.
	// Otherwise they fall into step, and their requests arrive together.
	pauses bool
	// putsFirst sends a put to the leader before each request. The put is not timed.
	putsFirst bool
}

func (l zonesLoad) measure(ctx context.Context, z *zonesCluster) (latency, error) {
	leader, err := z.store.awaitLeader(ctx)
	if err != nil {
		return latency{}, err
	}
	member := leader
	if l.place == nearFollower {
		member = (leader + 1) % clusterSize
	}
	near := z.store.topology.Members[member]
	if l.place == nearRegionLeader && !z.isEtcd() {
		if near, err = z.awaitRegionLeader(ctx); err != nil {
			return latency{}, err
		}
	}
	timed, err := z.connectNear(near, z.store.client[member])
	if err != nil {
		return latency{}, err
	}
	defer timed.Close()
	writer, err := z.connectNear(near, z.store.client[leader])
	if err != nil {
		return latency{}, err
	}
	defer writer.Close()
	request := l.request(timed)
	if request == nil {
		return latency{}, nil
	}
	// The first request connects, and fetches the route.
	if err := retry(ctx, z.datanodes, func(ctx context.Context) error { return errors.Join(writer.put(ctx, "k0"), request(ctx, "k0")) }); err != nil {
		return latency{}, err
	}
	result, err := l.run(ctx, z, writer.put, request)
	if err != nil {
		return latency{}, err
	}
	result.disturbed = result.disturbed || !z.store.leads(ctx, z.store.members[leader])
	return result, nil
}

// connectNear returns a client on the client host in the zone of near.
func (z *zonesCluster) connectNear(near *hosts.Host, endpoints ...string) (*storeClient, error) {
	return z.store.connect(endpoints, dialFrom(z.store.topology.Clients[near.Zone])...)
}

// run runs the clients for z.duration. Their last requests finish, so that slow ones count too.
func (l zonesLoad) run(ctx context.Context, z *zonesCluster, put, request requestFunc) (latency, error) {
	ctx, cancel := context.WithTimeout(ctx, z.duration+leaderWaitTimeout)
	defer cancel()
	end := time.Now().Add(z.duration)
	times := make([][]time.Duration, l.clients)
	errs := make([]error, l.clients)
	var clients sync.WaitGroup
	for i := range l.clients {
		clients.Go(func() {
			key := fmt.Sprint("k", i)
			for time.Now().Before(end) && errs[i] == nil {
				if l.pauses {
					loadgen.Sleep(ctx, rand.N(4*z.roundTrip+40*time.Millisecond))
				}
				if l.putsFirst {
					errs[i] = put(ctx, key)
				}
				began := time.Now()
				if errs[i] = errors.Join(errs[i], request(ctx, key)); errs[i] == nil {
					times[i] = append(times[i], time.Since(began))
				}
			}
		})
	}
	clients.Wait()
	all := slices.Concat(times...)
	err := errors.Join(errs...)
	if len(all) == 0 {
		return latency{}, errors.Join(errors.New("no request has succeeded"), err)
	}
	median, _ := medianAndWorst(all)
	return latency{median: median, disturbed: err != nil}, nil
}

func measureVanishing(ctx context.Context, z *zonesCluster) (latency, error) {
	// An earlier return of the old leader would make metasrv's members lengthen their timeouts.
	const absence = 2 * time.Second
	var all []time.Duration
	for {
		leader, err := z.store.awaitLeader(ctx)
		if err != nil {
			return latency{}, err
		}
		took, err := z.vanish(ctx, leader)
		if err != nil {
			return latency{}, err
		}
		all = append(all, took)
		if len(all) == z.rounds {
			median, _ := medianAndWorst(all)
			return latency{median: median}, nil
		}
		z.store.members[leader].Kill()
		loadgen.Sleep(ctx, absence)
		z.network.Heal()
		if err := z.store.startMember(z.store.members[leader]); err != nil {
			return latency{}, err
		}
		loadgen.Sleep(ctx, settleTime)
	}
}

// vanish drops all packets of the leader's host, and returns the time until a put from another zone
// succeeds.
//
// metasrv's client has its defaults. etcd's client would wait for seconds, at the vanished member
// or for a put that a follower has forwarded there. So it gets help: it calls only the member in
// its zone, and gives up each attempt early.
func (z *zonesCluster) vanish(ctx context.Context, leader int) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	follower := (leader + 1) % clusterSize
	endpoints := z.store.client
	timeout := leaderWaitTimeout
	if z.isEtcd() {
		endpoints = endpoints[follower : follower+1]
		timeout = attemptTimeout + z.roundTrip
	}
	cl, err := z.connectNear(z.store.topology.Members[follower], endpoints...)
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	put := func() error {
		for {
			attempt, cancel := context.WithTimeout(ctx, timeout)
			err := cl.put(attempt, "k0")
			cancel()
			if err == nil || !loadgen.Sleep(ctx, time.Millisecond) {
				return err
			}
		}
	}
	if err := put(); err != nil {
		return 0, err
	}
	loadgen.Sleep(ctx, rand.N(500*time.Millisecond)) // vary the time relative to the members' timers
	z.network.Cut(hosts.Group{z.store.topology.Members[leader]}, z.network.All())
	began := time.Now()
	err = put()
	return time.Since(began), err
}
