package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
)

// Labels that mark job containers and their cache volumes. The value is the name of
// the agent's [namespace]. Neither has labelNamespace, because jobs are not part of
// an app.
const (
	labelJob      = "beckon.job"
	labelJobCache = "beckon.job-cache"
)

// jobTimeout is an upper bound for each step of a job. The caller's context is
// expected to expire first.
const jobTimeout = api.MaxBuildTimeout

// Job describes a container that runs untrusted code once. It has no capabilities
// and no access to the host's files. It is unrelated to an app's job services.
type Job struct {
	ID         string // unique among running jobs
	Image      string // local image
	Platform   string // such as linux/arm64
	User       string // UID:GID
	Command    []string
	Env        []string
	MemBytes   int64 // 0 means unlimited
	NoNetwork  bool
	ExtraHosts []string

	// Jobs with the same CacheKey share a volume, which is mounted at CacheDir.
	CacheKey, CacheDir string
	// Input is a tar archive that is extracted at / before the command starts.
	Input io.Reader
	// Log receives the command's standard output and standard error.
	Log io.Writer
	// OutputDir is the directory in which the command leaves its result.
	OutputDir string
}

// JobError reports that a job's command failed.
type JobError struct {
	ExitCode  int
	OOMKilled bool // a process exceeded the memory limit
}

// Error returns the exit code as text.
func (e *JobError) Error() string { return fmt.Sprintf("exit code %d", e.ExitCode) }

// RunJob runs a job and, if it succeeds, passes a tar archive of job.OutputDir to
// readOutput. It returns a [*JobError] if the command fails. It removes the
// container in all cases, including when ctx is canceled.
func (d *Driver) RunJob(ctx context.Context, job Job, readOutput func(io.Reader) error) (err error) {
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return err
	}
	// If creation were canceled, it could complete after the removal.
	uncanceled := context.WithoutCancel(ctx)
	created, err := request(uncanceled, d, (*client.Client).ContainerCreate, d.jobOptions(f, job))
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, d.removeJob(uncanceled, created.ID)) }()

	err = d.call(ctx, jobTimeout, func(ctx context.Context, engine *client.Client) error {
		return runContainer(ctx, engine, created.ID, job)
	})
	if err != nil {
		return err
	}
	c, err := d.inspectAny(ctx, created.ID)
	if err != nil {
		return err
	}
	if c.State.ExitCode != 0 {
		return &JobError{c.State.ExitCode, c.State.OOMKilled}
	}
	var readErr error
	err = d.call(ctx, jobTimeout, func(ctx context.Context, engine *client.Client) error {
		output, err := engine.CopyFromContainer(ctx, c.ID, client.CopyFromContainerOptions{SourcePath: job.OutputDir})
		if err != nil {
			return err
		}
		defer output.Content.Close()
		readErr = readOutput(output.Content)
		return nil
	})
	return cmp.Or(err, readErr)
}

func (d *Driver) jobOptions(f features, job Job) client.ContainerCreateOptions {
	name := d.namespace.name
	host := &container.HostConfig{
		CapDrop: []string{"ALL"}, SecurityOpt: []string{"no-new-privileges"}, ExtraHosts: job.ExtraHosts,
		LogConfig: container.LogConfig{Type: "none"},
		Resources: container.Resources{Memory: job.MemBytes, MemorySwap: job.MemBytes},
		Mounts: []mount.Mount{{
			Type: mount.TypeVolume, Source: name + ".cache." + job.CacheKey, Target: job.CacheDir,
			VolumeOptions: &mount.VolumeOptions{NoCopy: true, Labels: map[string]string{labelJobCache: name}},
		}},
	}
	if job.NoNetwork {
		host.NetworkMode = "none"
	}
	if f.pidsLimit {
		host.PidsLimit = new(int64(api.DefaultPidsLimit))
	}
	return client.ContainerCreateOptions{
		Name: name + ".job." + job.ID, Platform: parsePlatform(job.Platform), HostConfig: host,
		Config: &container.Config{
			Image: job.Image, User: job.User, Env: job.Env, Entrypoint: job.Command[:1], Cmd: job.Command[1:],
			Labels: map[string]string{labelJob: name}, Healthcheck: &container.HealthConfig{Test: []string{"NONE"}},
		},
	}
}

// runContainer copies the job's input into a new container, starts it and waits
// for it to exit.
func runContainer(ctx context.Context, engine *client.Client, id string, job Job) error {
	_, err := engine.CopyToContainer(ctx, id, client.CopyToContainerOptions{DestinationPath: "/", Content: job.Input})
	if err != nil {
		return err
	}
	stream, err := engine.ContainerAttach(ctx, id,
		client.ContainerAttachOptions{Stream: true, Stdout: true, Stderr: true})
	if err != nil {
		return err
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, stream.Close)()
	if _, err := engine.ContainerStart(ctx, id, client.ContainerStartOptions{}); err != nil {
		return err
	}
	if _, err := stdcopy.StdCopy(job.Log, job.Log, stream.Reader); err != nil {
		return err
	}
	exit := engine.ContainerWait(ctx, id, client.ContainerWaitOptions{Condition: container.WaitConditionNotRunning})
	select {
	case <-exit.Result:
		return nil
	case err := <-exit.Error:
		return err
	}
}

func (d *Driver) removeJob(ctx context.Context, id string) error {
	_, err := requestFor(ctx, d, (*client.Client).ContainerRemove, id,
		client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	return ignore(err, NotFound)
}

// RemoveJobs kills and removes the containers of all jobs.
func (d *Driver) RemoveJobs(ctx context.Context) error {
	// Containers inherit labels from their image, so check the name too.
	jobs, err := d.listContainers(ctx, client.Filters{}.Add("label", labelJob+"="+d.namespace.name).
		Add("name", "^/?"+d.namespace.name+`\.job\.`))
	for _, c := range jobs {
		err = errors.Join(err, d.removeJob(ctx, c.ID))
	}
	return err
}

// PruneJobCaches deletes the cache volumes that were created before a time and are
// not in use.
func (d *Driver) PruneJobCaches(ctx context.Context, before time.Time) error {
	volumes, err := request(ctx, d, (*client.Client).VolumeList,
		client.VolumeListOptions{Filters: client.Filters{}.Add("label", labelJobCache+"="+d.namespace.name)})
	for _, v := range volumes.Items {
		// An app can put any label on its volumes, but they always have labelNamespace.
		// A volume without that label is therefore a real job cache.
		created, parseErr := time.Parse(time.RFC3339, v.CreatedAt)
		if parseErr == nil && created.Before(before) && v.Labels[labelNamespace] == "" {
			_, removeErr := requestFor(ctx, d, (*client.Client).VolumeRemove, v.Name, client.VolumeRemoveOptions{})
			err = errors.Join(err, ignore(removeErr, NotFound, Conflict))
		}
	}
	return err
}

// ImageConfig returns the labels and environment of a local image.
func (d *Driver) ImageConfig(
	ctx context.Context, name, platform string,
) (labels map[string]string, env []string, err error) {
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return nil, nil, err
	}
	var options []client.ImageInspectOption
	if f.supports(apiInspectPlatform) {
		options = append(options, client.ImageInspectWithPlatform(parsePlatform(platform)))
	}
	img, err := d.findImage(ctx, name, options...)
	if img == nil || img.Config == nil {
		return nil, nil, cmp.Or(err, errorf(NotFound, "image %s is not on this node", name))
	}
	return img.Config.Labels, img.Config.Env, nil
}

// SaveImage writes a local image to w in the format of docker save.
func (d *Driver) SaveImage(ctx context.Context, name, platform string, w io.Writer) error {
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return err
	}
	var options []client.ImageSaveOption
	if f.supports(apiInspectPlatform) {
		options = append(options, client.ImageSaveWithPlatforms(*parsePlatform(platform)))
	}
	return d.call(ctx, jobTimeout, func(ctx context.Context, engine *client.Client) error {
		archive, err := engine.ImageSave(ctx, []string{name}, options...)
		if err != nil {
			return err
		}
		defer archive.Close()
		_, err = io.Copy(w, archive)
		return err
	})
}

// LoadImage loads an archive in the format of docker save.
func (d *Driver) LoadImage(ctx context.Context, archive io.Reader) error {
	return d.call(ctx, jobTimeout, func(ctx context.Context, engine *client.Client) error {
		body, err := engine.ImageLoad(ctx, archive, client.ImageLoadWithQuiet(true))
		if err != nil {
			return err
		}
		defer body.Close()
		return readTransferResult(body)
	})
}
