//go:build linux

package rig

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

type volume struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	EmptyDir              *struct{}
	Secret                *secretVolume
}

type secretVolume struct {
	SecretName  string
	DefaultMode os.FileMode
	Optional    bool
}

// mountVolumes returns the folder of each volume, by its name.
func (p *pod) mountVolumes() (map[string]string, error) {
	folders := map[string]string{}
	for _, v := range p.Spec.Volumes {
		dir := filepath.Join(p.dir, "volumes", v.Name)

		var err error
		switch {
		case v.PersistentVolumeClaim != nil:
			var cl volumeClaim
			path := p.apiPath("persistentvolumeclaims/" + v.PersistentVolumeClaim.ClaimName)
			if err = p.cluster.api.call("GET", path, nil, &cl); err == nil {
				dir = p.cluster.volumeDir(cl)
				err = runShell(fmt.Sprintf("mkdir -p %s/lost+found; chgrp -R %d %[1]s; chmod -R g+rwX %[1]s; chmod g+s %[1]s",
					dir, p.Spec.SecurityContext.FSGroup))
			}
		case v.EmptyDir != nil:
			err = errors.Join(os.MkdirAll(dir, 0o777), os.Chmod(dir, 0o777))
		case v.Secret != nil:
			err = p.writeSecret(v.Secret, dir)
		default:
			err = errors.New("the rig lacks this kind of volume")
		}
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w", v.Name, err)
		}

		folders[v.Name] = dir
	}
	return folders, nil
}

type secret struct {
	Metadata metadata
	Data     map[string][]byte
}

// onSecretChange updates the files of a changed Secret in running pods.
func (c *Cluster) onSecretChange(s secret, deleted bool) {
	for _, p := range c.podsIn(s.Metadata.Namespace) {
		for _, v := range p.Spec.Volumes {
			if !deleted && v.Secret != nil && v.Secret.SecretName == s.Metadata.Name {
				c.log.Printf("%s: update of %s: %v", p, v.Name, p.writeSecret(v.Secret, filepath.Join(p.dir, "volumes", v.Name)))
			}
		}
	}
}

// writeSecret writes the files as the kubelet does: each is a link through ..data, which
// is swapped in one step.
func (p *pod) writeSecret(v *secretVolume, dir string) error {
	p.secretsMu.Lock()
	defer p.secretsMu.Unlock()
	var s secret
	if err := p.cluster.api.call("GET", p.apiPath("secrets/"+v.SecretName), nil, &s); err != nil && !v.Optional {
		return err
	}

	version := fmt.Sprintf("..%x", sha256.Sum256(fmt.Append(nil, s.Data)))
	if current, _ := os.Readlink(filepath.Join(dir, "..data")); current == version {
		return nil
	}

	err := os.MkdirAll(filepath.Join(dir, version), 0o755)
	for name, content := range s.Data {
		file := filepath.Join(dir, version, name)
		err = errors.Join(err, os.WriteFile(file, content, v.DefaultMode), os.Chown(file, 0, p.Spec.SecurityContext.FSGroup))
		_ = os.Symlink("..data/"+name, filepath.Join(dir, name)) // it exists after the first time
	}
	return errors.Join(err,
		os.Symlink(version, filepath.Join(dir, "..next")),
		os.Rename(filepath.Join(dir, "..next"), filepath.Join(dir, "..data")))
}
