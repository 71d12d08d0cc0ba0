package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxRegionsToOpen limits the size of an OpenSharedRegions instruction.
const maxRegionsToOpen = 1024

// isShared reports whether the reporting node uses a shared store.
func (c *tableComparison) isShared() bool { return c.reporter.SharedStore != 0 }

// closeUnassignedRegions is dropObsoleteReplicas for a node with a shared store. A drop deletes no
// rows there, so nothing is kept.
func (c *tableComparison) closeUnassignedRegions(assigned []bool) {
	for i, r := range c.report {
		if !assigned[i] {
			c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: &metasrvpb.DropRegion{
				RegionId: uint64(r.Region), ReplicaId: uint64(r.Replica), LeaderEpoch: r.LeaderEpoch, ConfVersion: r.ConfVersion,
				Reason: "the node doesn't own the region any more",
			}}})
		}
	}
}

// openSharedRegion adds region to the OpenSharedRegions instruction.
func (c *tableComparison) openSharedRegion(region *storagepb.RegionRecord) {
	if region.Demoting {
		return
	}
	config := c.regionConfig(region)
	config.WatermarkEpoch = region.WatermarkEpoch
	config.WatermarkSequence = region.WatermarkSequence
	c.toOpen = append(c.toOpen, config)
}

// addOpenInstructions turns c.toOpen into instructions.
func (c *tableComparison) addOpenInstructions() error {
	if len(c.toOpen) == 0 {
		return nil
	}
	definition, err := SharedDefinition(c.view, c.table, c.reporter.Node)
	if err != nil {
		return err
	}
	for configs := range slices.Chunk(c.toOpen, maxRegionsToOpen) {
		c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_OpenSharedRegions{
			OpenSharedRegions: &metasrvpb.OpenSharedRegions{Table: definition, Configs: configs},
		}})
	}
	return nil
}

// SharedDefinition returns the definition with which a node opens the regions of a shared table.
func SharedDefinition(v state.View, id metasrv.TableID, node metasrv.NodeID) (*metasrvpb.Table, error) {
	table, err := catalog.GetTable(v, id)
	if err != nil {
		return nil, err
	}
	definition := catalog.ToTable(table)
	definition.Schema = schemaForNewReplica(v, node, table)
	return definition, nil
}
