// Package dragonmap is the client of a replicated map on dragonboat, with which make bench-kit
// compares examples/kv. The command in the folder node is the server.
package dragonmap

import (
	"context"
	"errors"
	"hash/crc32"
	"net/rpc"
)

// Shards is the number of raft groups. Their ids begin with 1, and each has a replica on each node.
const Shards = 8

// Put is the request of the method Node.Put.
type Put struct {
	Shard uint64
	Key   string
	Value []byte
}

// Client has one connection to each node. It is safe for concurrent use.
type Client struct{ nodes []*rpc.Client }

// Dial connects to the nodes, whose addresses are in the order of their ids.
func Dial(addrs []string) (*Client, error) {
	c := &Client{}
	for _, addr := range addrs {
		node, err := rpc.Dial("tcp", addr)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.nodes = append(c.nodes, node)
	}
	return c, nil
}

// PlaceLeaders returns nil if the nodes lead the shards in turn. Otherwise it starts the transfers
// of leadership, and returns an error.
func (c *Client) PlaceLeaders() (err error) {
	for shard := uint64(1); shard <= Shards; shard++ {
		err = errors.Join(err, c.leaderOf(shard).Call("Node.Lead", shard, nil))
	}
	return err
}

// Put writes a key at the leader of its shard. The node limits the time of the write.
func (c *Client) Put(_ context.Context, key string, value []byte) error {
	shard := uint64(crc32.ChecksumIEEE([]byte(key))%Shards) + 1
	return c.leaderOf(shard).Call("Node.Put", Put{Shard: shard, Key: key, Value: value}, nil)
}

func (c *Client) leaderOf(shard uint64) *rpc.Client { return c.nodes[shard%uint64(len(c.nodes))] }

// Close closes the connections.
func (c *Client) Close() (err error) {
	for _, node := range c.nodes {
		err = errors.Join(err, node.Close())
	}
	return err
}
