package observed

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// SchedulerSettings returns the settings of the scheduler.
func (c *Cluster) SchedulerSettings() (_ decision.Settings, err error) {
	if c.schedulerSettings.SchedulerSettings == nil {
		c.schedulerSettings, err = decision.SettingsOf(c.View)
	}
	return c.schedulerSettings, err
}

// Rules returns the placement rules of a table.
func (c *Cluster) Rules(id metasrv.TableID) ([]placement.Rule, error) {
	settings, err := c.SchedulerSettings()
	if err != nil || len(settings.Rules) == 0 {
		return nil, err
	}
	table, err := catalog.GetStoredTable(c.View, id)
	if err != nil {
		return nil, err
	}
	return placement.Rules(settings.Rules).For(table.ID, table.Name), nil
}

// tableNeeds is what a table requires of its datanodes.
type tableNeeds struct {
	table     metasrv.TableID
	abilities metasrvpb.AbilitySet
	store     metasrv.StoreID
}

func (c *Cluster) needsOf(region *storagepb.RegionRecord) tableNeeds {
	table := metasrv.RegionID(region.GetRegionId()).Table()
	if table != c.needs.table { // callers go through the regions of one table after the other
		route := router.Stored(c.View, table)
		c.needs = tableNeeds{table, route.RequiredAbilities(), route.SharedStore()}
	}
	return c.needs
}

// RequiredAbilities returns the abilities that the table of region requires of its datanodes.
func (c *Cluster) RequiredAbilities(region *storagepb.RegionRecord) metasrvpb.AbilitySet {
	return c.needsOf(region).abilities
}

// SharedStore returns the store with the data of region, or 0 if its replicas have it.
func (c *Cluster) SharedStore(region *storagepb.RegionRecord) metasrv.StoreID {
	return c.needsOf(region).store
}
