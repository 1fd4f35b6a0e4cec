#compdef PROGRAM
_PROGRAM() {
	local binary
	local -a lines
	binary=$(whence -p -- "${(Q)words[1]}") || binary=PROGRAM
	lines=(${(f)"$(command "$binary" __complete "${(@Q)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null </dev/null)"})
	if [[ $lines[1] == :files ]]; then
		compset -P 1 '-*='
		_files
	else
		lines=("${(@)lines/$'\t'/:}")
		_describe PROGRAM lines
	fi
}

if [[ $funcstack[1] == _PROGRAM ]]; then # loaded from $fpath
	_PROGRAM "$@"
else
	(($+functions[compdef])) || { autoload -Uz compinit && compinit -i }
	compdef _PROGRAM PROGRAM
fi
