# bash completion for PROGRAM
_PROGRAM_complete() {
	# Bash splits words at "=" and ":". Rejoin those with no space between them.
	local line=${COMP_LINE:0:COMP_POINT} words=() word trimmed i
	for ((i = 0; i <= COMP_CWORD; i++)); do
		trimmed=${line#"${line%%[![:space:]]*}"}
		word=${trimmed:0:${#COMP_WORDS[i]}}
		if ((i > 0)) && [[ $trimmed == "$line" ]]; then
			words[${#words[@]} - 1]+=$word
		else
			words+=("$word")
		fi
		line=${trimmed:${#word}}
	done
	words=("${words[@]//[\"\']/}")

	# Bash replaces only $2, the end of the current word.
	local current=${words[${#words[@]} - 1]} binary value
	local kept=${current%"$2"}
	binary=$(type -P -- "$1") || binary=PROGRAM
	COMPREPLY=()
	while IFS=$'\t' read -r value _; do
		[[ $value == :files ]] && return
		COMPREPLY+=("${value#"$kept"}")
	done < <(command "$binary" __complete "${words[@]:1}" 2>/dev/null </dev/null)
	compopt +o default 2>/dev/null || true
}
complete -o default -F _PROGRAM_complete PROGRAM
