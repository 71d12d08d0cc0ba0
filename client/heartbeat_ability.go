package client

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// AddAbilities adds to the abilities in HeartbeatConfig.NodeInfo. Call it before Run.
func (t *HeartbeatTask) AddAbilities(abilities ...metasrvpb.Ability) {
	info := t.cfg.NodeInfo
	info.Abilities = (metasrvpb.AbilitiesOf(info.Abilities...) | metasrvpb.AbilitiesOf(abilities...)).List()
}
