// Package inspect reads the facts for package production from the public gRPC API of a cluster.
package inspect

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/production"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Source is the access to a cluster.
type Source struct {
	// Cluster forwards calls to the metasrv leader.
	Cluster grpc.ClientConnInterface
	// Member returns connections that may lead to a member. They are tried in their order.
	Member func(*metasrvpb.Member) []grpc.ClientConnInterface
	// Role is the role of the caller.
	Role metasrvpb.Role
	// Timeout limits each call.
	Timeout time.Duration
	// OffersBackups asks a datanode whether it has the service Backup. It is nil if the caller
	// can't reach datanodes.
	OffersBackups func(context.Context, *metasrvpb.Peer) (bool, error)
	// ListsRegions allows a list of all regions, if a member of an earlier release has no summary.
	ListsRegions bool
}

// call calls method within s.Timeout.
func call[Q, R any](ctx context.Context, s Source, method func(context.Context, Q, ...grpc.CallOption) (R, error), request Q) (R, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	return method(ctx, request)
}

func isEarlierRelease(err error) bool { return status.Code(err) == codes.Unimplemented }

// plain returns err without the prefix of gRPC, for a finding.
func plain(err error) error {
	switch {
	case err == nil:
		return nil
	case isEarlierRelease(err):
		return errors.New("a member runs an earlier release")
	}
	return errors.New(status.Convert(err).Message())
}

// Facts reads the facts. It fails if the members or the settings of the cluster can't be read.
// Other failures become part of the facts.
func (s Source) Facts(ctx context.Context) (*production.Facts, error) {
	cluster := metasrvpb.NewClusterClient(s.Cluster)
	members, err := call(ctx, s, cluster.ListMembers, &metasrvpb.ListMembersRequest{})
	if err != nil {
		return nil, err
	}
	config, err := call(ctx, s, cluster.GetConfig, &metasrvpb.GetConfigRequest{})
	if err != nil {
		return nil, err
	}
	memberStatus, err := call(ctx, s, cluster.Status, &metasrvpb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	f := &production.Facts{
		ClusterID: members.GetHeader().GetClusterId(), ClusterVersion: memberStatus.GetClusterVersion(), Role: s.Role, Config: config.GetConfig(),
		Members: make([]production.Member, len(members.GetMembers())),
	}
	var reads sync.WaitGroup
	for i, m := range members.GetMembers() {
		reads.Go(func() { f.Members[i] = s.readMember(ctx, m, f.ClusterID) })
	}
	reads.Go(func() { f.Backups, f.BackupsError = s.readBackups(ctx) })
	s.readProtection(ctx, f)
	f.BackupOffers = s.askPrograms(ctx, f.Protection.GetMissingBackups())
	reads.Wait()
	return f, ctx.Err()
}

func (s Source) readMember(ctx context.Context, m *metasrvpb.Member, clusterID uint64) production.Member {
	var failure error
	for _, conn := range s.Member(m) {
		found, header, err := s.askMember(ctx, conn)
		if err == nil && header.GetMember() == m.GetId() && header.GetClusterId() == clusterID {
			found.Member = m
			return found
		}
		failure = cmp.Or(failure, plain(err), errors.New("another process responds at the member's address"))
	}
	return production.Member{Member: m, Error: cmp.Or(failure, errors.New("the member has no known address"))}
}

// askMember returns the facts of the member behind conn, and a header that identifies it.
func (s Source) askMember(ctx context.Context, conn grpc.ClientConnInterface) (production.Member, *metasrvpb.ResponseHeader, error) {
	setup, err := call(ctx, s, metasrvpb.NewMaintenanceClient(conn).GetMemberSetup, &metasrvpb.GetMemberSetupRequest{})
	if !isEarlierRelease(err) {
		return production.Member{Setup: setup, Security: setup.GetSecurity()}, setup.GetHeader(), err
	}
	old, err := call(ctx, s, metasrvpb.NewClusterClient(conn).Status, &metasrvpb.StatusRequest{})
	header := &metasrvpb.ResponseHeader{Member: old.GetMember().GetId(), ClusterId: old.GetHeader().GetClusterId()}
	return production.Member{Security: old.GetSecurity()}, header, err
}

// readBackups doesn't try without the role, because the audit log records each refusal.
func (s Source) readBackups(ctx context.Context) (*metasrvpb.GetBackupStatusResponse, error) {
	if s.Role != metasrvpb.Role_ROLE_ADMIN && s.Role != metasrvpb.Role_ROLE_OPERATOR {
		return nil, errors.New("your role may not read it")
	}
	resp, err := call(ctx, s, metasrvpb.NewClusterClient(s.Cluster).GetBackupStatus, &metasrvpb.GetBackupStatusRequest{})
	return resp, plain(err)
}

func (s Source) readProtection(ctx context.Context, f *production.Facts) {
	resp, err := call(ctx, s, metasrvpb.NewMaintenanceClient(s.Cluster).GetProtection, &metasrvpb.GetProtectionRequest{})
	f.Protection = resp.GetSummary()
	f.StateBytes = resp.GetStateBytes()
	f.KnowsTableBackups = err == nil
	if isEarlierRelease(err) && s.ListsRegions {
		f.Protection, err = s.summarizeRegions(ctx)
	}
	f.ProtectionError = plain(err)
}

// maxConcurrentPrograms limits the datanodes that are asked at a time.
const maxConcurrentPrograms = 8

func (s Source) askPrograms(ctx context.Context, programs []*metasrvpb.MissingBackups) map[string]production.BackupOffer {
	results := make([]production.BackupOffer, len(programs))
	var asking sync.WaitGroup
	for worker := range maxConcurrentPrograms {
		asking.Go(func() {
			for i := worker; i < len(programs); i += maxConcurrentPrograms {
				results[i] = s.askProgram(ctx, programs[i].GetDatanodes())
			}
		})
	}
	asking.Wait()
	offers := map[string]production.BackupOffer{}
	for i, p := range programs {
		offers[p.GetProgram()] = results[i]
	}
	return offers
}

// askProgram returns the response of the first datanode that responds.
func (s Source) askProgram(ctx context.Context, datanodes []*metasrvpb.Peer) production.BackupOffer {
	if s.OffersBackups == nil {
		return production.BackupOffer{Error: errors.New("only metactl asks them")}
	}
	failure := errors.New("none of them is live")
	for _, node := range datanodes {
		ctx, cancel := context.WithTimeout(ctx, s.Timeout)
		offered, err := s.OffersBackups(ctx, node)
		cancel()
		if err == nil {
			return production.BackupOffer{Offered: offered}
		}
		failure = plain(err)
	}
	return production.BackupOffer{Error: failure}
}
