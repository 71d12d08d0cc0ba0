package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// adoptSchema gives a table the name and the schema that a datanode has stored after the backup.
func (r *tableRestore) adoptSchema(onRename RenameHook) (changed bool, err error) {
	definition := r.cmd.Definition
	if !catalog.IsMaintained(r.Table.GetState()) || definition.GetSchema().GetVersion() <= r.Table.Schema.GetVersion() {
		return false, nil
	}
	if err := catalog.CheckReportedSchema(r.Table, definition); err != nil {
		return false, err
	}
	oldName := catalog.Name(r.Table)
	catalog.AdoptSchema(r.tx, r.Table, definition)
	if r.outcome.WantedName = nil; r.Table.Name.TableName != definition.TableName.TableName {
		r.outcome.WantedName = definition.TableName
	}
	putRestoredTable(r.tx, r.outcome)
	r.Route.RouteVersion = max(r.Route.RouteVersion+1, definition.Schema.MinRouteVersion)
	AddAbilities(r.Route, schema.Abilities(definition.Schema))
	putRoute(r.tx, r.Route)
	if catalog.Name(r.Table) != oldName && r.tx.ClusterVersion() >= catalog.TableIdentityMinVersion {
		if err := onRename(r.tx, r.Table, oldName); err != nil {
			return false, err
		}
	}
	return true, passNameOn(r.tx, oldName)
}

// passNameOn gives a free name to a table that was adopted while the name was taken. So tables can
// be adopted in any order, even if they have swapped their names.
func passNameOn(tx state.Tx, name metasrv.TableName) error {
	if catalog.NameValue(tx, name) != nil {
		return nil
	}
	for outcome, err := range RestoredTables(tx) {
		if err != nil {
			return err
		}
		if catalog.NameOf(outcome.WantedName) != name {
			continue
		}
		switch table, err := catalog.GetPublicTable(tx, metasrv.TableID(outcome.TableId)); {
		case isNotFound(err):
		case err != nil:
			return err
		case catalog.HasSubstituteName(table):
			catalog.PutUnderName(tx, table, name.Table)
			outcome.WantedName = nil
			putRestoredTable(tx, outcome)
			return nil
		}
	}
	return nil
}
