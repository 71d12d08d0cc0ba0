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
	if err := d.saveCertificate(ctx); err != nil {
		return metasrvClient{}, err
	}
	c, err := d.newClient(d.cfg.endpoints)
	if err != nil {
		return metasrvClient{}, err
	}
	return metasrvClient{c.Cluster(), c.Maintenance(), c.Scheduler(), c}, nil
}

// probe returns an error unless a member responds at addr. It uses the last dial's certificate.
func (d dialer) probe(ctx context.Context, addr string) error {
	c, err := d.newClient([]string{addr})
	if err != nil {
		return err
	}
	defer c.Close()
	locally := &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}
	_, err = c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{Header: locally})
	return err
}

func (d dialer) saveCertificate(ctx context.Context) error {
	if d.cfg.clientSecret == "" {
		return nil
	}
	var secret corev1.Secret
	if err := d.kube.get(ctx, secrets, d.cfg.clientSecret, &secret); err != nil {
		return err
	}
	for _, key := range []string{caCertKey, corev1.TLSCertKey, corev1.TLSPrivateKeyKey} {
		if len(secret.Data[key]) == 0 {
			return fmt.Errorf("the Secret %s lacks ca.crt, tls.crt or tls.key", secret.Name)
		}
		if err := os.WriteFile(filepath.Join(d.dir, key), secret.Data[key], 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (d dialer) newClient(endpoints []string) (*client.Client, error) {
	cfg := client.Config{Endpoints: endpoints, CallTimeout: callTimeout}
	if d.cfg.clientSecret != "" {
		cfg.TLS.TrustedCA = filepath.Join(d.dir, caCertKey)
		cfg.TLS.Cert = filepath.Join(d.dir, corev1.TLSCertKey)
		cfg.TLS.Key = filepath.Join(d.dir, corev1.TLSPrivateKeyKey)
	}
	return client.New(cfg)
}
