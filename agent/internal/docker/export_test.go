package docker

// RetryPullsAtOnce removes the delay between the attempts of a pull.
func (d *Driver) RetryPullsAtOnce() { d.retryDelay = 0 }
