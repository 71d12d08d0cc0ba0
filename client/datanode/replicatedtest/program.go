package replicatedtest

import (
	"context"
	"slices"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/shared"
)

// Program is one release of a datanode. Machine, Engine and Shared return one.
//
// Their argument build becomes Config.Build, because all datanodes of a test are in one executable.
// Programs that differ in the writes that they refuse must have different builds.
type Program struct {
	build    string
	isShared bool
	changes  []func(*replicated.Config)
	// run gets a store only if isShared is true.
	run func(context.Context, replicated.Config, shared.Store) error
}

// Machine returns a program that calls replicated.Run.
func Machine[M replicated.StateMachine](build string, newMachine func(datanode.ReplicaInfo) M) Program {
	return Program{build: build, run: func(ctx context.Context, cfg replicated.Config, _ shared.Store) error {
		return replicated.Run(ctx, cfg, newMachine)
	}}
}

// Engine returns a program that calls replicated.RunEngine.
func Engine[E replicated.Engine](build string, open func(dir string) (E, error)) Program {
	return Program{build: build, run: func(ctx context.Context, cfg replicated.Config, _ shared.Store) error {
		return replicated.RunEngine(ctx, cfg, open)
	}}
}

// Shared returns a program that calls replicated.RunShared, on a folder of the cluster.
func Shared[M replicated.StateMachine](build string, newMachine func(datanode.ReplicaInfo) M) Program {
	return Program{build: build, isShared: true, run: func(ctx context.Context, cfg replicated.Config, store shared.Store) error {
		return replicated.RunShared(ctx, cfg, store, newMachine)
	}}
}

// WithConfig returns a program that calls change before each start of a datanode, for example to
// set DataVersions. change must keep the id, the folder, the listener and the connection settings.
func (p Program) WithConfig(change func(*replicated.Config)) Program {
	p.changes = append(slices.Clip(p.changes), change)
	return p
}
