package catalog_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const invalidValue = "?"

// validValue returns a value that o accepts.
func validValue(o catalog.Option) string {
	return cmp.Or(map[string]string{"ttl": "7d"}[o.Name], "5")
}

// viewAt returns the state of a cluster with the given version, whose only member knows
// memberVersion.
func viewAt(t *testing.T, version, memberVersion uint32) state.View {
	t.Helper()
	c := cluster{memory.NewAt(version), t}
	member := &storagepb.MemberRecord{Id: machine.Members(c.View())[0].Id, CommandVersion: memberVersion}
	c.must(storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER, &storagepb.PublishMember{Member: member})
	return c.View()
}

// checkNewTable makes the checks that the creation of a table with one option passes through.
func checkNewTable(v state.View, name, value string) error {
	s := schema()
	s.Options = map[string]string{name: value}
	if name == "ttl" { // it has an effect only in a schema with a version
		s.Version = 1
	}
	if catalog.MinVersionForSchema(&storagepb.CreateTable{Schema: s}) > v.ClusterVersion() {
		return metasrv.ErrClusterVersion
	}
	_, err := catalog.InitialSchema(s)
	return cmp.Or(catalog.ValidateSchema("schema", s), catalog.CheckOptions(v, s.Options, nil), err)
}

func forEachOption(t *testing.T, test func(*testing.T, catalog.Option)) {
	t.Helper()
	for o := range catalog.KnownOptions() {
		t.Run(o.Name, func(t *testing.T) { test(t, o) })
	}
}

func TestEachOptionRefusesAnInvalidValue(t *testing.T) {
	forEachOption(t, func(t *testing.T, o catalog.Option) {
		err := checkNewTable(newCluster(t).View(), o.Name, invalidValue)
		if !errors.Is(err, metasrv.ErrInvalidArgument) || !strings.Contains(err.Error(), o.Name) {
			t.Errorf("got %v, want an invalid argument that names the option", err)
		}
	})
}

func TestEachOptionNeedsItsClusterVersion(t *testing.T) {
	forEachOption(t, func(t *testing.T, o catalog.Option) {
		for version := uint32(machine.FirstVersion); version <= machine.EntryVersion; version++ {
			var want error
			if version < o.Since {
				want = metasrv.ErrClusterVersion
			}
			if err := checkNewTable(viewAt(t, version, version), o.Name, validValue(o)); !errors.Is(err, want) {
				t.Errorf("at version %d: got %v, want %v", version, err, want)
			}
		}
	})
}

// Releases that don't know an option store any value under its name.
func TestEachOptionCanKeepAnInvalidValue(t *testing.T) {
	forEachOption(t, func(t *testing.T, o catalog.Option) {
		options := map[string]string{o.Name: invalidValue}
		stored := state.Encode(&storagepb.TableRecord{State: metasrvpb.TableState_TABLE_STATE_PUBLIC, Schema: &metasrvpb.TableSchema{Options: options}})
		_, err := catalog.ThroughputForAlter("options", options, stored)
		checkField(t, cmp.Or(err, catalog.CheckOptions(viewAt(t, machine.FirstVersion, machine.FirstVersion), options, stored)), "")
	})
}

// A new row must not change the effect of a stored command.
func TestAppliersCheckNoFurtherOptions(t *testing.T) {
	checked := map[string]bool{"ttl": true, "rcu_per_second": true, "wcu_per_second": true}
	forEachOption(t, func(t *testing.T, o catalog.Option) {
		c := newCluster(t)
		c.public("t")
		set := &metasrvpb.TableChange_SetOption{Key: o.Name, Value: invalidValue}
		_, err := c.propose(changeTable, changeOf(&metasrvpb.TableChange{Change: &metasrvpb.TableChange_SetOption_{SetOption: set}}))
		if refused := err != nil; refused != checked[o.Name] {
			t.Errorf("the applier returned %v", err)
		}
	})
}

func TestOptionWaitsForAVersionThatAllMembersKnow(t *testing.T) {
	view := viewAt(t, catalog.LimitsMinVersion-1, catalog.LimitsMinVersion)
	options := map[string]string{"max_wcu_per_second": "5"}
	if err := catalog.CheckOptions(view, options, nil); !errors.Is(err, metasrv.ErrNotReady) {
		t.Errorf("CheckOptions returned %v, want ErrNotReady", err)
	}
	if err := catalog.CheckLimits(view, options, nil); !errors.Is(err, metasrv.ErrClusterVersion) {
		t.Errorf("CheckLimits returned %v, want ErrClusterVersion", err)
	}
}

// A new row needs no other change for its errors.
func TestErrorOfARisingVersionNamesTheOption(t *testing.T) {
	catalog.AddOption(t, "compression", catalog.LimitsMinVersion)
	view := viewAt(t, catalog.LimitsMinVersion-1, catalog.LimitsMinVersion)
	for name, want := range map[string]string{
		"max_wcu_per_second": "limits need cluster version 5. ",
		"compression":        "compression needs cluster version 5. ",
	} {
		if err := catalog.CheckOptions(view, map[string]string{name: "5"}, nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestDocumentHasTheKnownOptions(t *testing.T) {
	want := "| option | meaning | needs cluster version | value in the audit log and events |\n|---|---|---|---|\n"
	for o := range catalog.KnownOptions() {
		version := "any"
		if o.Since != 0 {
			version = fmt.Sprint(o.Since)
		}
		visibility := "hidden"
		if o.Visible {
			visibility = "shown"
		}
		want += fmt.Sprintf("| %#q | %s | %s | %s |\n", o.Name, o.Meaning, version, visibility)
	}
	document, err := os.ReadFile("../docs/tables.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(document), "\n\n"+want+"\n") {
		t.Errorf("docs/tables.md must have this table:\n%s", want)
	}
}
