# Sources ZooKeeper's environment files, then executes its arguments with all variables exported.
# In: ZOOBINDIR, ZOOCFGDIR, and QUORATE_ZK_ENV, the path of the installation's zkEnv.sh if there is one.
# Out: ZOOCFG, the path of zoo.cfg.

quorate_command=("$@")
set --

# zkEnv.sh exits unless it finds a command of this name.
java() { command java "$@"; }

quorate_files=("$ZOOCFGDIR/zookeeper-env.sh" "$ZOOCFGDIR/java.env")
if [[ -n $QUORATE_ZK_ENV && $(<"$QUORATE_ZK_ENV") == *java.env* ]]; then
    # Apache's zkEnv.sh sources the other files itself; Debian's does not.
    quorate_files=()
fi

set -a
ZOOKEEPER_PREFIX=$ZOOBINDIR/..
for quorate_file in "$QUORATE_ZK_ENV" "${quorate_files[@]}"; do
    [[ -f $quorate_file ]] || continue
    quorate_original=$(<"$quorate_file") || exit 2
    quorate_text=${quorate_original#$'\xef\xbb\xbf'}
    quorate_text=${quorate_text//$'\r'/}
    export -n quorate_file quorate_original quorate_text
    # After a syntax error bash would skip the rest of the file, which may hold security settings.
    "$BASH" -O extglob -n -c "$quorate_text" "$quorate_file" || exit 2
    if [[ $quorate_text == "$quorate_original" ]]; then
        . "$quorate_file"
    else
        eval "$quorate_text"
    fi
done

case ${ZOOCFG:=zoo.cfg} in
"$ZOOCFGDIR"//*) ZOOCFG=${ZOOCFG#"$ZOOCFGDIR"/} ;;
/* | "$ZOOCFGDIR"/*) ;;
*) ZOOCFG=$ZOOCFGDIR/$ZOOCFG ;;
esac
exec -a "$0" "${quorate_command[@]}"
