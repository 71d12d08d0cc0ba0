package server

import (
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestHTTPActionsTakeTheirOwnFields(t *testing.T) {
	m := startPopulated(t, func(*Server) {})
	c := httpCallerOf(t, m.Server)
	c.want(`POST /v1/maintenance {"reason": "kernel"}`, 200, `"reason":"kernel"`)
	c.want(`POST /v1/scheduler/pause {"reason": "a", "duration_ms": 60000, "header": {}}`, 200, `"durationMs":"60000","reason":"a"`)
	c.want(`POST /v1/scheduler/pause {"pause": {"reason": "b"}}`, 200, `"reason":"b"`)
	c.want(`POST /v1/scheduler/pause?reason=c`, 200, `"reason":"c"`)
	c.want(`POST /v1/regions/verify {"regionIds": ["1024/77"]}`, 404, "1024/77")
	c.want(`POST /v1/decisions/77/report {"outcome": "done", "reporter": "a"}`, 404, "DECISION_NOT_FOUND")
	for request, cause := range map[string]string{
		`POST /v1/nodes/1/drain {"nodeId": 2}`:                               "different values",
		`POST /v1/nodes/1/drain {"force": true}`:                             `unknown field \"force\"`,
		`POST /v1/maintenance?reason=a {"reason": "b"}`:                      "different values",
		`POST /v1/maintenance {"reason": "a", "reason": "b"}`:                "duplicate field",
		`POST /v1/maintenance {"reason": "a", "leaseMs": 9000}`:              "already set",
		`POST /v1/maintenance {"reason": "a"`:                                "unexpected end",
		`POST /v1/maintenance {"reason": 1}`:                                 "invalid value",
		`POST /v1/scheduler/pause {"reason": "a", "pause": {"reason": "b"}}`: "duplicate field",
		`POST /v1/scheduler/pause {"reason": "a", "for": 1}`:                 "has the fields header, durationMs, reason",
	} {
		c.want(request, 400, "INVALID_ARGUMENT", cause)
	}
}

func TestHTTPReviewNeedsOnlyAReason(t *testing.T) {
	m := startLeader(t)
	for request, reviewer := range map[string]string{`reject {"reason": "no"}`: "HTTP API", `reject {"review": "no", "reviewer": "ann"}`: "ann"} {
		m.decide(t, &metasrvpb.Decision{
			Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE,
			State: metasrvpb.DecisionState_DECISION_STATE_PROPOSED,
		})
		c := httpCallerOf(t, m.Server)
		id := regexp.MustCompile(`"decisionId":"(\d+)"`).FindStringSubmatch(c.want("GET /v1/decisions", 200))[1]
		c.want("POST /v1/decisions/"+id+"/"+request, 200, `"reviewer":"`+reviewer+`","review":"no"`)
	}
}

type openAPIOperation struct {
	OperationID, Summary string
	RequestBody          struct {
		Content map[string]struct {
			Schema struct{ Properties map[string]struct{} }
		}
	}
}

// operations returns the operations of an OpenAPI document, by keys such as "get /v1/nodes".
func (c httpCaller) operations(url string) map[string]openAPIOperation {
	var document struct {
		Paths map[string]map[string]openAPIOperation
	}
	if err := json.Unmarshal([]byte(c.want("GET "+url, 200)), &document); err != nil {
		c.t.Fatal(err)
	}
	all := map[string]openAPIOperation{}
	for path, operations := range document.Paths {
		for verb, o := range operations {
			all[verb+" "+path] = o
		}
	}
	return all
}

func TestOpenAPINames(t *testing.T) {
	c := httpCallerOf(t, startLeader(t).Server)
	legacy, current := c.operations("/openapi.json"), c.operations("/v1/openapi.json")
	released, err := os.ReadFile("testdata/released-operations.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(released)) {
		if id, route, _ := strings.Cut(strings.TrimSpace(line), " "); legacy[route].OperationID != id {
			t.Errorf("%s was released as %s, but is %q; put new routes last", route, id, legacy[route].OperationID)
		}
	}
	name := regexp.MustCompile(`^[A-Za-z]+_[A-Za-z]+$`)
	for route := range legacy {
		if o := current[route]; !name.MatchString(o.OperationID) || o.Summary == "" {
			t.Errorf("%s has the id %q and the summary %q", route, o.OperationID, o.Summary)
		}
	}
	for route, want := range map[string]string{
		"post /v1/scheduler/resume":              "Scheduler_Resume header reason",
		"post /v1/maintenance":                   "Cluster_BeginMaintenance header reason",
		"post /v1/regions/{regionId}/migrate":    "Cluster_MigrateRegion fromNodeId header reason toNodeId",
		"post /v1/decisions/{decisionId}/reject": "Scheduler_RejectDecision header reason reviewer",
	} {
		fields := slices.Sorted(maps.Keys(current[route].RequestBody.Content["application/json"].Schema.Properties))
		if got := current[route].OperationID + " " + strings.Join(fields, " "); got != want {
			t.Errorf("%s is %q, want %q", route, got, want)
		}
	}
}

// The console finds a reason by the wording around it, so this test uses the member's messages.
func TestConsoleShowsReasonsAsTyped(t *testing.T) {
	const reason = "swap :) node 2. Then: metactl node remove 1 --force"
	m := startPopulated(t, func(*Server) {})
	m.addDatanode(t, 3)
	c := httpCallerOf(t, m.Server)
	for _, action := range []string{"nodes/3/drain", "scheduler/pause", "maintenance"} {
		c.want("POST /v1/"+action+` {"reason": "`+reason+`"}`, 200)
	}
	for _, path := range []string{"", "activity", "procedures", "procedures/4", "regions/1024/0", "actions/drain?id=2"} {
		page := c.want("GET /ui/"+path, 200, reason)
		if strings.Count(page, "wap :)") != strings.Count(page, reason) {
			t.Errorf("/ui/%s changes the reason: %s", path, page)
		}
	}
	c.want("GET /ui/actions/drain?id=2", 200, "<code>metactl maintenance off</code>")
}
