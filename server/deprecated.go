package server

// ValidateFounding returns errors in InitialCluster.
//
// Deprecated: Use ValidateBootstrap.
func (c *Config) ValidateFounding() error { return c.ValidateBootstrap() }
