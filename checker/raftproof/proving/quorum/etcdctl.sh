export ETCDCTL_API=3 ETCDCTL_WRITE_OUT=simple
: "${ATTEMPTS:=20}" "${JOIN_ATTEMPTS:=300}"  # one second apart
stop() {
  printf 'STOPPED at "%s": %s\nThe cluster is now:\n' "$step" "$1"
  etcdctl member list; etcdctl endpoint health --cluster; exit 1
} >&2
retry() {  # ATTEMPTS COMMAND...: only errors that may go away are retried
  left=$1; shift
  until output=$("$@" 2>&1); do
    error=$(printf '%s\n' "$output" | tail -n 1); left=$((left - 1))
    case $error in
      *unhealthy* | *started* | *leader* | *"timed out"* | *deadline* | *Unavailable*) ;;
      *"too many requests"* | *"URLs already"* | *"member not found"* | *"only promote"*) ;;
      *) stop "$error" ;;
    esac
    [ "$left" -gt 0 ] || stop "no attempts left: $error"
    sleep 1
  done
}
# The health check is a linearizable read, without which etcd 3.4 may list outdated members.
list() { etcdctl endpoint health >&2 && etcdctl member list; }
refresh() { retry "$ATTEMPTS" list; members=$(echo "$output" | grep 'started, '); }
field() {  # MEMBER COLUMN: finds a member by its id or name, or else by its URL or address
  echo "$members" | awk -F', ' -v m="$1" -v c="$2" '{ urls = "," $4 "," $5 "," }
    $1 == m "" || $3 == m "" { print $c; named = 1 }
    index(urls, "," m ",") || index(urls, "/" m ",") || index(urls, "/" m ":") ||
      index(urls, "[" m "]") { found = found $c "\n" }
    END { if (!named) printf "%s", found }'
}
is() { members=$(list 2>/dev/null) && [ "$(field "$1" "$2")" = "$3" ]; }
begin() { step=$*; echo "== $step" >&2; refresh; id=$(field "$2" 1); }
check_members() {  # voters|learners MEMBER...
  begin check "$@"; role=$1; shift; learner=true; [ "$role" = learners ] || learner=false
  found=$(echo "$members" | grep "$learner\$" | cut -d, -f1 | sort)
  planned=$(for name; do field "$name" 1 | paste -s - | grep . || echo missing; done | sort)
  [ "$found" = "$planned" ] || stop "the cluster has other $role than the plan"
}
connect() {
  begin connect "$1"; export ETCDCTL_ENDPOINTS="$(field "$1" 5)"; refresh
  [ "$(field "$1" 1)" = "$id" ] || stop "$ETCDCTL_ENDPOINTS leads to another cluster"
}
is_running() { ETCDCTL_ENDPOINTS=$(field "$1" 5) etcdctl endpoint health; }
check_running() {
  for name; do step="check that $name is running"; retry "$ATTEMPTS" is_running "$name"; done
}
# A request that timed out may have taken effect. etcd refuses to apply a change twice.
try_add() { etcdctl member add "$1" --learner --peer-urls="$2" || is "$2" 6 true; }
try_promote() { etcdctl member promote "$id" || is "$id" 6 false; }
try_remove() { etcdctl member remove "$id" || is "$id" 1 ""; }
has_started() { is "$1" 2 started || { echo "$1 has not started"; false; }; }
add_learner() {  # NAME PEER_URL: prints the settings of the new member
  begin add "$1"; [ -z "$(field "$2" 1)" ] || stop "another member has the URL $2"
  retry "$ATTEMPTS" try_add "$1" "$2"; refresh
  peers=$(echo "$members" | awk -F', ' -v name="$1" -v url="$2" '{ n = $4 == url ? name : $3
    gsub(",", "," n "=", $4); print n "=" $4 }' | paste -s -d, -)
  printf 'ETCD_%s="%s"\n' NAME "$1" INITIAL_CLUSTER "$peers" \
    INITIAL_ADVERTISE_PEER_URLS "$2" INITIAL_CLUSTER_STATE existing
}
wait_for() { begin "wait for" "$1"; retry "$JOIN_ATTEMPTS" has_started "$1"; }
promote() { begin promote "$1"; retry "$JOIN_ATTEMPTS" try_promote; }
remove() { begin remove "$1"; retry "$ATTEMPTS" try_remove; }
hand_over() (  # FROM TO: avoids an election timeout; does nothing unless FROM is the leader
  unset ETCDCTL_ENDPOINTS ETCDCTL_WRITE_OUT
  etcdctl --endpoints="$(field "$1" 5)" move-leader "$(field "$2" 1)" 2>/dev/null || true
)
