/** The address under which people reach a host, from the multiaddrs of its peer. */
export function multiaddrHost(addresses: readonly string[]): string | undefined {
  const hosts = addresses.flatMap((address) => {
    // Circuit relay addresses are skipped, because their host is the relay.
    const host = /^\/(?:ip4|ip6|dns|dns4|dns6)\/([^/]+)\/tcp\/\d+(?!.*\/p2p-circuit)/.exec(address)?.[1]
    return host === undefined ? [] : [host]
  })
  return hosts.find((host) => !/^(127\.|::1$|fe80:)/.test(host)) ?? hosts[0]
}
