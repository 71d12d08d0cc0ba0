package capacity

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/cloudevents/sdk-go/v2/event"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// eventData is the JSON payload of a CloudEvent sent to the platform. See docs/platform.md.
type eventData struct {
	ClusterID  uint64 `json:"cluster_id,string"`
	DecisionID uint64 `json:"decision_id,string"`
	// NodeID is the datanode to remove or to replace.
	NodeID   uint64     `json:"node_id,omitempty,string"`
	NeededAt *time.Time `json:"needed_at,omitempty"`
	Reason   string     `json:"reason"`
	// Utilisation is the peak of the datanodes' mean utilisation, and Expected is that peak after
	// the change.
	Utilisation float64         `json:"utilisation"`
	Expected    float64         `json:"expected_utilisation"`
	Forecast    []forecastPoint `json:"forecast"`
	// NeededNodes and NeededPools say how many datanodes to add, and where.
	NeededNodes uint32      `json:"needed_nodes,omitempty"`
	NeededPools []eventPool `json:"needed_pools,omitempty"`
}

// eventPool is the JSON form of a PoolNeed.
type eventPool struct {
	Count           uint32            `json:"count"`
	Zone            string            `json:"zone,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	ForbiddenLabels []string          `json:"forbidden_labels,omitempty"`
	Abilities       []string          `json:"abilities,omitempty"`
	SharedStoreID   uint64            `json:"shared_store_id,omitempty,string"`
	LocalStorage    bool              `json:"local_storage,omitempty"`
}

// forecastPoint is the expected mean utilisation at one point in time.
type forecastPoint struct {
	At          time.Time `json:"at"`
	Utilisation float64   `json:"utilisation"`
}

// eventTypes maps decision kinds to CloudEvent types.
var eventTypes = map[metasrvpb.DecisionKind]string{
	kindAdd: "metasrv.datanode.add", kindRemove: "metasrv.datanode.remove", kindReplace: "metasrv.datanode.replace",
}

// eventID returns the CloudEvent id for a decision. The id is stable across retries.
func eventID(cluster, decision uint64) string { return fmt.Sprintf("%d-%d", cluster, decision) }

// encodeEvent returns the CloudEvent for d as JSON. The output is deterministic.
func encodeEvent(cluster uint64, d *metasrvpb.Decision) ([]byte, error) {
	decided := time.UnixMilli(d.DecidedAtMs).UTC()
	data := eventData{
		ClusterID: cluster, DecisionID: d.DecisionId, NodeID: d.FromNodeId, Reason: d.Reason,
		Utilisation: roundUtilisation(d.GetBefore().GetMeanUtilisation()), Expected: roundUtilisation(d.GetExpected().GetMeanUtilisation()), Forecast: []forecastPoint{},
	}
	if d.NeededAtMs != 0 {
		needed := time.UnixMilli(d.NeededAtMs).UTC()
		data.NeededAt = &needed
	}
	for hours, u := range d.Forecast {
		data.Forecast = append(data.Forecast, forecastPoint{decided.Add(time.Duration(hours) * time.Hour), roundUtilisation(u)})
	}
	data.NeededNodes = d.NeededNodes
	for _, need := range d.NeededPools {
		p := eventPool{
			Count: need.Count, Zone: need.Zone, Labels: need.Labels, ForbiddenLabels: need.ForbiddenLabels,
			SharedStoreID: need.SharedStoreId, LocalStorage: need.LocalStorage,
		}
		for _, ability := range need.Abilities {
			p.Abilities = append(p.Abilities, metasrvpb.AbilitiesOf(ability).String())
		}
		data.NeededPools = append(data.NeededPools, p)
	}
	e := event.New()
	e.SetID(eventID(cluster, d.DecisionId))
	e.SetSource(fmt.Sprintf("/metasrv/clusters/%d", cluster))
	e.SetType(eventTypes[d.Kind])
	e.SetTime(decided)
	if d.FromNodeId != 0 {
		e.SetSubject(fmt.Sprintf("datanodes/%d", d.FromNodeId))
	}
	if err := e.SetData(event.ApplicationJSON, data); err != nil {
		return nil, err
	}
	if err := e.Validate(); err != nil {
		return nil, fmt.Errorf("event for decision %d: %s", d.DecisionId, strings.TrimSpace(err.Error()))
	}
	return json.Marshal(e)
}

// roundUtilisation rounds u to three decimal places.
func roundUtilisation(u float64) float64 { return float64(int(u*1000+0.5)) / 1000 }
