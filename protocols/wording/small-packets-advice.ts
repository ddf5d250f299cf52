/** What an operator can do about a path that drops large packets. `join` and `doctor` both print it. */
export const SMALL_PACKETS_ADVICE =
  'turn on MSS clamping in the router of that line, or lower the MTU of the hosts behind it: ip link set DEVICE mtu 1280'
