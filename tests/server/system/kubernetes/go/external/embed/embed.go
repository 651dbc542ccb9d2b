// Package embed takes the place of etcd's package of this name in the tests of Kubernetes.
//
// Those tests start an embedded etcd each. With this package they get a new external cluster instead, and need
// no change. The program in $START_CLUSTER prints the client URLs in one line, and runs until its input ends.
package embed

import (
	"bufio"
	"crypto/tls"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"time"
)

// Config has the fields that the tests set. Only the first two have an effect.
type Config struct {
	Dir                         string
	WatchProgressNotifyInterval time.Duration

	Name, InitialCluster                  string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	UnsafeNoFsync                         bool
	ZapLoggerBuilder                      any
	ClientTLSInfo                         noTLS
}

type noTLS struct{}

func (noTLS) ClientConfig() (*tls.Config, error)     { return nil, nil }
func (*Config) InitialClusterFromName(string) string { return "" }
func NewConfig() *Config                             { return &Config{} }
func NewZapLoggerBuilder(any) any                    { return nil }

// Etcd is a running cluster.
type Etcd struct {
	Server  *Etcd
	process *exec.Cmd
	input   io.Closer
	urls    []string
}

// StartEtcd returns when the cluster accepts writes.
func StartEtcd(config *Config) (*Etcd, error) {
	command := os.Getenv("START_CLUSTER") + ` "$0" "$1"`
	e := &Etcd{process: exec.Command("sh", "-c", command, config.Dir, config.WatchProgressNotifyInterval.String())}
	e.Server, e.process.Stderr = e, os.Stderr
	e.input, _ = e.process.StdinPipe()
	output, _ := e.process.StdoutPipe()
	if err := e.process.Start(); err != nil {
		return nil, err
	}
	line, err := bufio.NewReader(output).ReadString('\n')
	e.urls = strings.Fields(line)
	return e, err
}

func (e *Etcd) Close() {
	e.input.Close()
	e.process.Wait()
}

func (e *Etcd) Stop()                         { e.Close() }
func (e *Etcd) Cluster() *Etcd                { return e }
func (e *Etcd) ClientURLs() []string          { return e.urls }
func (e *Etcd) ReadyNotify() <-chan time.Time { return time.After(0) }
func (e *Etcd) Err() <-chan error             { return nil }
