package bucket

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	webIdentityEnvVar  = "AWS_WEB_IDENTITY_TOKEN_FILE"
	relativeURIEnvVar  = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	fullURIEnvVar      = "AWS_CONTAINER_CREDENTIALS_FULL_URI"
	instanceRoleEnvVar = "METASRV_BACKUP_INSTANCE_ROLE"
)

// role is a source of temporary credentials.
type role struct {
	// provider queries the instance metadata service if it finds no other source. So each other
	// source is also set in its fields, and doesn't depend on the environment alone.
	provider credentials.IAM
	// name and advice are for errors.
	name, advice string
	// usesProxy is false for services of this machine, whose responses a proxy must not see.
	usesProxy bool
}

// roleFromEnv returns the first role that the environment configures, or nil. It sends no request.
func roleFromEnv(o Options) (*role, error) {
	switch {
	case os.Getenv(webIdentityEnvVar) != "":
		return webIdentityRole()
	case os.Getenv(relativeURIEnvVar) != "", os.Getenv(fullURIEnvVar) != "":
		return containerRole()
	}
	if allowed, err := o.allowsInstanceRole(); !allowed {
		return nil, err
	}
	return instanceRole()
}

func webIdentityRole() (*role, error) {
	r := &role{name: "web identity", advice: "Check " + webIdentityEnvVar + ", AWS_ROLE_ARN and the role's trust policy", usesProxy: true}
	r.provider.EKSIdentity.TokenFile, r.provider.Region = os.Getenv(webIdentityEnvVar), regionFromEnv()
	switch variable := endpointEnvVar("STS"); {
	case os.Getenv(variable) != "": // compatible servers may need no AWS_ROLE_ARN
		u, err := urlFromEnv(variable, "")
		if err != nil {
			return nil, err
		}
		r.provider.Endpoint = u.String()
	case os.Getenv("AWS_ROLE_ARN") == "":
		return nil, errors.New(webIdentityEnvVar + " and AWS_ROLE_ARN are needed together")
	}
	return r, nil
}

func containerRole() (*role, error) {
	r := &role{name: "the container's role", advice: "Check the AWS_CONTAINER_* variables, and that the task or the service account has a role"}
	if path := os.Getenv(relativeURIEnvVar); path != "" {
		if !strings.HasPrefix(path, "/") {
			return nil, errors.New(relativeURIEnvVar + " must begin with a slash")
		}
		r.provider.Container.CredentialsRelativeURI = path
		return r, nil
	}
	u, err := urlFromEnv(fullURIEnvVar, "")
	if err != nil {
		return nil, err
	}
	if r.usesProxy = !isContainerAgent(u); r.usesProxy && u.Scheme != "https" {
		return nil, fmt.Errorf("%s needs HTTPS, because %s is neither a loopback address nor the agent of ECS or EKS", fullURIEnvVar, u.Hostname())
	}
	r.provider.Container.CredentialsFullURI, r.provider.Endpoint = u.String(), u.String()
	return r, nil
}

// isContainerAgent reports whether the AWS SDKs accept the host of u without TLS.
func isContainerAgent(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname()) // a name gives the zero address
	return ip.IsLoopback() || slices.Contains([]string{"localhost", "169.254.170.2", "169.254.170.23", "fd00:ec2::23"}, u.Hostname())
}

func (o Options) allowsInstanceRole() (bool, error) {
	if o.InstanceRole != nil {
		return *o.InstanceRole, nil
	}
	value := os.Getenv(instanceRoleEnvVar)
	allowed, err := strconv.ParseBool(cmp.Or(value, "false"))
	if err != nil {
		return false, fmt.Errorf("%s is %q; write true or false", instanceRoleEnvVar, value)
	}
	return allowed, nil
}

func instanceRole() (*role, error) {
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		return nil, errors.New("the instance's role can't be used while AWS_EC2_METADATA_DISABLED is true")
	}
	u, err := urlFromEnv("AWS_EC2_METADATA_SERVICE_ENDPOINT", credentials.DefaultIAMRoleEndpoint)
	if err != nil {
		return nil, err
	}
	r := &role{name: "the instance's role", advice: "Check that the instance has a role. In a container, the metadata service needs a hop limit of 2"}
	r.provider.Endpoint = u.Scheme + "://" + u.Host
	return r, nil
}
