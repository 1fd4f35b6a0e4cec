# fish completion for PROGRAM
function __PROGRAM_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l binary (command -s -- $words[1]; or command -s PROGRAM)
    or return
    set -e words[1]
    set -l lines ($binary __complete $words "$current" 2>/dev/null </dev/null)
    if test "$lines[1]" = :files
        # A command without completions of its own completes file names.
        complete -C "__PROGRAM_files $current"
    else
        string join \n -- $lines
    end
end
complete -c PROGRAM -e
complete -c PROGRAM -f -a '(__PROGRAM_complete)'
