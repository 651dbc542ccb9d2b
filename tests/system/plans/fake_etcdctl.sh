# An etcdctl whose cluster is the file "members". It logs each change to the file "requests".
# The first $FAILURES requests "member $FAILING" report $ERROR; with $APPLIED, they take effect nevertheless.
sleep() { :; }
edit() { sed "$1" members > edited; mv edited members; }
start() { edit "s|unstarted, , \(.*\), ,|started, $1, \1, http://$1:2379,|"; }
apply() {
  case $1 in
    add) echo "f$(grep -c . requests), unstarted, , ${4#*=}, , true" >> members ;;
    promote) edit "/^$2,/s/true/false/" ;;
    remove) edit "/^$2,/d" ;;
  esac
}
etcdctl() {
  if [ "$2" = move-leader ]; then return 1; fi
  if [ "$ETCDCTL_ENDPOINTS" = "$DEAD" ] || ! grep -qF "$ETCDCTL_ENDPOINTS, false" members; then
    echo "Error: context deadline exceeded" >&2; return 1
  fi
  case $2 in health) return 0 ;; list) cat members; return ;; esac
  shift; echo "$1" >> requests
  if [ "$1" = "$FAILING" ] && [ "$(grep -c "$1" requests)" -le "${FAILURES:-1000}" ]; then
    if [ "$APPLIED" ]; then apply "$@"; fi
    echo "Error: etcdserver: $ERROR" >&2; return 1
  fi
  apply "$@"
}
