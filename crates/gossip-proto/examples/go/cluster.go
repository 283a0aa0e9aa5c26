package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const attemptTimeout = 2 * time.Second

// An error without a reason is a timeout or a broken connection.
var transient = []string{"", "NOT_LEADER", "OVERLOADED", "LEADERSHIP_LOST", "TIMEOUT", "READ_UNCONFIRMED", "STOPPING"}

func reason(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.Reason
		}
	}
	return ""
}

// cluster is a connection for the generated stubs that retries their unary calls.
type cluster struct {
	nodes   []*grpc.ClientConn
	current atomic.Int64
}

// Invoke tries one node after another, with the same op id, until the call is answered or ctx ends.
func (c *cluster) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	ctx = metadata.AppendToOutgoingContext(ctx, "gossip-forward", "1")
	timeout := attemptTimeout
	if queued, ok := request.(interface{ GetWaitMs() uint64 }); ok {
		timeout += time.Duration(queued.GetWaitMs()) * time.Millisecond
	}
	for {
		node := c.current.Load()
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := c.nodes[node].Invoke(attempt, method, request, response, options...)
		cancel()
		if err == nil || !slices.Contains(transient, reason(err)) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
			c.current.CompareAndSwap(node, (node+1)%int64(len(c.nodes)))
		}
	}
}

func (c *cluster) NewStream(
	ctx context.Context, stream *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return c.nodes[c.current.Load()].NewStream(ctx, stream, method, options...)
}

func connect(endpoints string) (*cluster, error) {
	security, err := loadCredentials()
	if err != nil {
		return nil, err
	}
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 5 * time.Second}
	reconnect.Backoff.MaxDelay = time.Second
	c := &cluster{}
	for address := range strings.SplitSeq(endpoints, ",") {
		node, err := grpc.NewClient(address, grpc.WithTransportCredentials(security), grpc.WithConnectParams(reconnect))
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, node)
	}
	return c, nil
}

func loadCredentials() (credentials.TransportCredentials, error) {
	if os.Getenv("GOSSIP_TLS_CA") == "" {
		return insecure.NewCredentials(), nil
	}
	ca, err := os.ReadFile(os.Getenv("GOSSIP_TLS_CA"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, errors.New("GOSSIP_TLS_CA contains no certificate")
	}
	own, err := tls.LoadX509KeyPair(os.Getenv("GOSSIP_TLS_CERT"), os.Getenv("GOSSIP_TLS_KEY"))
	if err != nil {
		return nil, err
	}
	config := &tls.Config{ServerName: "node.gossip", RootCAs: roots, Certificates: []tls.Certificate{own}}
	return credentials.NewTLS(config), nil
}
