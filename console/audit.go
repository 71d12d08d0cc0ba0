package console

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type auditPage struct {
	*page
	Calls    panel[*metasrvpb.ListCallsResponse]
	Filtered bool
}

func showAudit(p *page) error {
	request := &metasrvpb.ListCallsRequest{
		Who: p.Param("who"), Method: p.Param("method"), Object: p.Param("object"), OnlyFailed: p.Param("only") == "failed",
		Limit: pageSize, PageToken: p.Param("after"),
	}
	calls := read(p, skipEmptyPages(p.audit.ListCalls, (*metasrvpb.ListCallsResponse).GetCalls), request)
	if err := operatorsOnly(calls.err, "the audit log"); err != nil {
		return err
	}
	return p.render("audit", "Audit log", auditPage{p, calls, request.OnlyFailed || request.Who+request.Method+request.Object != ""})
}

// operatorsOnly returns an error for the whole page if err denies a read, and otherwise nil. An
// error page doesn't refresh itself, so it doesn't fill the audit log with denied calls.
func operatorsOnly(err error, subject string) error {
	if status.Code(err) != codes.PermissionDenied {
		return nil
	}
	return status.Error(codes.PermissionDenied, "only operators and admins may read "+subject)
}
