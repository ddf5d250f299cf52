hosts: [quay, mast]
guest: none
commands:
  godwit status -o wide:
    before: lab until 'godwit status -o wide | grep "^traffic.for.*Raft"'
    # The purposes are sorted by size, and the forecast appears after two minutes.
    varies: (?<=traffic for:).*|no forecast yet|about .* month
  # Just after its restart the peer has not heard from hill yet, and warns of that.
  godwit site list -c name,metered:
    - before: lab until 'godwit site list -o json | jq -e "any(.items[]; .metered)"'
      eventually: true
    - before: lab until 'godwit site list -o json | jq -e "any(.items[]; .budget)"'
      eventually: true
  godwit site overdraw harbour --for 2h:
    eventually: true
