package recorder

import (
	"slices"
	"strings"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// maxChangedConditions limits the conditions in one command.
const maxChangedConditions = 5000

// conditions holds the lasting facts that the log has reported. Its entries are immutable.
type conditions struct {
	known map[string]*storagepb.EventCondition
	// changed has the entries that no command has carried yet.
	changed map[string]*storagepb.EventCondition
}

// put adds or replaces a condition, or deletes it if it has no value.
func (c conditions) put(condition *storagepb.EventCondition) {
	c.changed[condition.Key], c.known[condition.Key] = condition, condition
	if condition.Value == "" {
		delete(c.known, condition.Key)
	}
}

// set gives a condition a value, and returns its previous value. "" stands for no condition.
func (c conditions) set(key, value string) (previous string, changed bool) {
	previous = c.known[key].GetValue()
	if previous != value {
		c.put(&storagepb.EventCondition{Key: key, Value: value, SinceMs: time.Now().UnixMilli()})
	}
	return previous, previous != value
}

// age returns how long a condition has lasted at now.
func (c conditions) age(key string, now time.Time) time.Duration {
	return max(0, now.Sub(time.UnixMilli(c.known[key].GetSinceMs())))
}

// absent returns the keys with a prefix that are not in current, sorted.
func (c conditions) absent(prefix string, current map[string]bool) (keys []string) {
	for key := range c.known {
		if strings.HasPrefix(key, prefix) && !current[key] {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (c conditions) takeChanged() (changed []*storagepb.EventCondition) {
	for key, condition := range c.changed {
		if len(changed) == maxChangedConditions {
			break
		}
		changed = append(changed, condition)
		delete(c.changed, key)
	}
	return changed
}
