package points

import (
	"context"
	"errors"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// fullStore has no tables, and refuses new ones.
type fullStore struct{ Store }

func (fullStore) Name(schema, table string) metasrv.TableName {
	return metasrv.TableName{Schema: schema, Table: table}
}

func (fullStore) Table(context.Context, metasrv.TableName) (*cluster.Table, error) {
	return nil, metasrv.ErrTableNotFound
}

func (fullStore) CreateTable(context.Context, *cluster.NewTable) error {
	return metasrv.ErrQuotaExceeded
}

// If the whole write failed, its sender would retry it for ever, and store nothing else.
func TestQuotaRefusesPointsButNotTheWrite(t *testing.T) {
	result, err := Writer{Store: fullStore{}}.Write(t.Context(), "public", []Point{{Table: "new", Values: []Value{{Name: "v", Value: 1.0}}}})
	if err != nil || len(result.Refused) != 1 || !errors.Is(result.Refused[0].Err, metasrv.ErrQuotaExceeded) {
		t.Errorf("the result is %v, %v", result, err)
	}
}
