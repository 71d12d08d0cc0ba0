package observed

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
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
	return placement.Rules(settings.Rules).ForTable(table.Name), nil
}
