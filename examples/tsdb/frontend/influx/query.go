package influx

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
)

// maxQueryBytes limits the body of a query.
const maxQueryBytes = 64 << 10

// These patterns match the only supported InfluxQL statements, which clients send during setup.
var (
	createDatabasePattern = regexp.MustCompile(`(?is)^\s*CREATE\s+DATABASE\s+("(?:[^"\\]|\\.)*"|[^\s";]+)(\s+WITH\s.*)?\s*;?\s*$`)
	showDatabasesPattern  = regexp.MustCompile(`(?i)^\s*SHOW\s+DATABASES\s*;?\s*$`)
)

// series is one result table in InfluxDB's JSON response format.
type series struct {
	Name    string   `json:"name"`
	Columns []string `json:"columns"`
	Values  [][]any  `json:"values"`
}

// message is a remark on a statement that has succeeded.
type message struct {
	Level string `json:"level"`
	Text  string `json:"text"`
}

// ignoredPolicyWarning is the remark on CREATE DATABASE … WITH.
const ignoredPolicyWarning = "WITH and all that follows it have no effect: there are no retention policies, and DURATION expires nothing. " +
	"To delete rows after 30 days, for example, run this SQL for each table: ALTER TABLE name COMMENT 'ttl=30d'"

// statementResult is the JSON result of one InfluxQL statement.
type statementResult struct {
	Statement int       `json:"statement_id"`
	Series    []series  `json:"series,omitempty"`
	Messages  []message `json:"messages,omitempty"`
}

func (h *Handler) serveQuery(w http.ResponseWriter, r *http.Request) {
	// Set a read deadline, because FormValue may read the query from the body. net/http clears the
	// deadline after the response.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(h.receiver.Config().BodyTimeout))
	r.Body = http.MaxBytesReader(w, r.Body, maxQueryBytes)
	res, err := h.query(r.Context(), r.FormValue("q"))
	if err != nil {
		h.receiver.Fail(w, r, err, errorBodyFunc(errorBodyV1).respond)
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"results": []statementResult{res}})
}

func (h *Handler) query(ctx context.Context, q string) (statementResult, error) {
	if m := createDatabasePattern.FindStringSubmatch(q); m != nil {
		err := h.store.CreateSchema(ctx, unquoteIdentifier(m[1]))
		if errors.Is(err, metasrv.ErrSchemaExists) {
			err = nil // like InfluxDB, because clients create the database at each start
		}
		if errors.Is(err, metasrv.ErrInvalidArgument) {
			err = ingest.Errorf(http.StatusBadRequest, "%s", err)
		}
		var result statementResult
		if m[2] != "" {
			result.Messages = []message{{Level: "warning", Text: ignoredPolicyWarning}}
		}
		return result, err
	}
	if !showDatabasesPattern.MatchString(q) {
		return statementResult{}, ingest.Errorf(http.StatusBadRequest, "only CREATE DATABASE and SHOW DATABASES are understood here: read rows with SQL, "+
			"on the MySQL port")
	}
	schemas, err := h.store.Schemas(ctx)
	if err != nil {
		return statementResult{}, err
	}
	databases := series{Name: "databases", Columns: []string{"name"}, Values: [][]any{}}
	for _, s := range schemas {
		databases.Values = append(databases.Values, []any{s})
	}
	return statementResult{Series: []series{databases}}, nil
}

func unquoteIdentifier(name string) string {
	if !strings.HasPrefix(name, `"`) {
		return name
	}
	return strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(name[1 : len(name)-1])
}
