package console

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

type rulesPage struct {
	*page
	Scheduler            panel[*metasrvpb.GetSchedulerResponse]
	Rules                []*metasrvpb.PlacementRule
	Excluded             []*metasrvpb.TableName
	Pager, ExcludedPager pager
}

func showRules(p *page) error {
	r := rulesPage{page: p, Scheduler: read(p, p.scheduler.GetScheduler, &metasrvpb.GetSchedulerRequest{})}
	settings := r.Scheduler.Data.GetSettings()
	r.Rules, r.Pager = paginate(p, "from", settings.GetRules(), pageSize)
	r.Excluded, r.ExcludedPager = paginate(p, "excluded", settings.GetExcludedTables(), pageSize)
	return p.render("rules", "Placement rules", r)
}
