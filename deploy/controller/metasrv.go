package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// callTimeout limits each call to Kubernetes or metasrv.
const callTimeout = 10 * time.Second

// metasrvClient has the services of metasrv that the controller calls.
type metasrvClient struct {
	metasrvpb.ClusterClient
	metasrvpb.MaintenanceClient
	metasrvpb.SchedulerClient
	io.Closer
}

// dialer makes a client for one round. A client is bound to the first cluster that responds, so
// a step can't reach another cluster than the observed one.
type dialer struct {
	cfg  config
	kube kubernetes
	// dir receives the files of the client certificate.
	dir string
}

func (d dialer) dial(ctx context.Context) (metasrvClient, error) {
	cfg := client.Config{Endpoints: d.cfg.endpoints, CallTimeout: callTimeout}
	if d.cfg.clientSecret != "" {
		var secret corev1.Secret
		if err := d.kube.get(ctx, secrets, d.cfg.clientSecret, &secret); err != nil {
			return metasrvClient{}, err
		}
		for key, path := range map[string]*string{caCertKey: &cfg.TLS.TrustedCA, corev1.TLSCertKey: &cfg.TLS.Cert, corev1.TLSPrivateKeyKey: &cfg.TLS.Key} {
			if len(secret.Data[key]) == 0 {
				return metasrvClient{}, fmt.Errorf("the Secret %s lacks ca.crt, tls.crt or tls.key", secret.Name)
			}
			*path = filepath.Join(d.dir, key)
			if err := os.WriteFile(*path, secret.Data[key], 0o600); err != nil {
				return metasrvClient{}, err
			}
		}
	}
	c, err := client.New(cfg)
	if err != nil {
		return metasrvClient{}, err
	}
	return metasrvClient{c.Cluster(), c.Maintenance(), c.Scheduler(), c}, nil
}
