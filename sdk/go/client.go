// Package synod is a client for Synod's tables, transactions, tasks, topics, locks, counters, IDs,
// channels and service registry.
//
// Values are stored as JSON, except a []byte, which is stored as it is. A call fails over between
// nodes, but is repeated only if it cannot take effect twice. A write has had no effect unless it
// returns nil or an error that matches [ErrOutcomeUnknown].
package synod

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

const (
	connectTimeout     = 3 * time.Second
	maxIdleConnections = 64
	// Firewalls drop idle connections silently, which would leave the next write's outcome unknown.
	maxIdleTime = 30 * time.Second
)

// Config configures a [Client]. All fields are optional.
type Config struct {
	// Endpoints are HOST:PORT or https://HOST:PORT. Without any, the client reads SYNOD_ENDPOINTS
	// and the other variables of the synod command.
	Endpoints      []string
	User, Password string
	TLS            *tls.Config
	// Timeout limits a call with all its attempts. Each node gets a third. The default is 30 s.
	Timeout time.Duration
	// Traceparent returns the trace context for tasks and events. Set it to use a tracing library.
	// If it returns "", the value of [WithTraceparent] applies.
	Traceparent func(context.Context) string
	// Logger gets the failures of background work. The default is [slog.Default].
	Logger *slog.Logger
}

// Client is safe for concurrent use.
type Client struct {
	config  Config
	urls    []string
	current atomic.Int64
	http    *http.Transport
	// lifetime ends with Close.
	lifetime context.Context
	close    context.CancelFunc
}

// New returns a client, which connects on first use.
func New(config Config) (*Client, error) {
	if len(config.Endpoints) == 0 {
		if err := config.readEnvironment(); err != nil {
			return nil, fmt.Errorf("synod: %w", err)
		}
	}
	config.Timeout = cmp.Or(config.Timeout, 30*time.Second)
	config.Logger = cmp.Or(config.Logger, slog.Default())
	c := &Client{config: config, http: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     config.TLS.Clone(),
		TLSHandshakeTimeout: connectTimeout,
		MaxIdleConnsPerHost: maxIdleConnections,
		IdleConnTimeout:     maxIdleTime,
	}}
	if config.TLS != nil {
		c.http.TLSClientConfig.NextProtos = nil // A config that is shared with gRPC may offer HTTP/2.
	}
	for _, endpoint := range config.Endpoints {
		base, err := baseURL(strings.TrimSpace(endpoint), config.TLS != nil)
		if err != nil {
			return nil, err
		}
		c.urls = append(c.urls, base)
	}
	c.lifetime, c.close = context.WithCancel(context.Background())
	return c, nil
}

// Close closes the connections. Locks and registrations that are still held expire.
func (c *Client) Close() {
	c.close()
	c.http.CloseIdleConnections()
}

func baseURL(endpoint string, hasTLS bool) (string, error) {
	if strings.Contains(endpoint, "@") {
		return "", errors.New("synod: an endpoint cannot contain credentials; set User and Password")
	}
	switch {
	case strings.Contains(endpoint, "://"):
	case hasTLS:
		endpoint = "https://" + endpoint
	default:
		endpoint = "http://" + endpoint
	}
	u, err := url.Parse(strings.TrimSuffix(endpoint, "/"))
	if err != nil || u.Hostname() == "" || u.Path != "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", fmt.Errorf("synod: the endpoint %q is not HOST:PORT or https://HOST:PORT", endpoint)
	}
	if hasTLS && u.Scheme == "http" {
		return "", fmt.Errorf("synod: TLS is configured, but the endpoint %q is not encrypted", endpoint)
	}
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2379")) + "/synod/v1", nil
}

func (c *Config) readEnvironment() error {
	settings, err := readSettings(c.Password != "")
	if err != nil {
		return err
	}
	c.Endpoints = strings.Split(cmp.Or(strings.Trim(settings["endpoints"], ", "), "127.0.0.1:2379"), ",")
	if c.User == "" {
		c.User, c.Password = settings["user"], cmp.Or(c.Password, settings["password"])
		if c.Password == "" {
			c.User, c.Password, _ = strings.Cut(c.User, ":")
		}
	}
	ca, cert := settings["cacert"], settings["cert"]
	if c.TLS != nil || ca == "" && cert == "" {
		return nil
	}
	c.TLS = &tls.Config{}
	if ca != "" {
		pem, err := os.ReadFile(ca)
		if err != nil {
			return fmt.Errorf("SYNOD_CACERT: %w", err)
		}
		c.TLS.RootCAs = x509.NewCertPool()
		if !c.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("SYNOD_CACERT: %s has no PEM certificate", ca)
		}
	}
	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, settings["key"])
		if err != nil {
			return fmt.Errorf("SYNOD_CERT and SYNOD_KEY: %w", err)
		}
		c.TLS.Certificates = []tls.Certificate{pair}
	}
	return nil
}
