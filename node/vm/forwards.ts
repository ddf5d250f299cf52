/**
 * Parses port forwards from the host to a guest on the user network. They are written as in other tools: `8022:22`,
 * `127.0.0.1:53:53/udp`.
 */

export type Forward = {
  readonly protocol: 'tcp' | 'udp'
  /** The host address to listen on, or empty for all addresses. */
  readonly address: string
  readonly port: number
  readonly guestPort: number
}

/** A listening socket on the host. */
export type Listener = Pick<Forward, 'protocol' | 'address' | 'port'>

const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){3}(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$/

/** Parses a port forward, or returns undefined if the text is invalid. QEMU 7.2 listens on IPv4 addresses only. */
export function parseForward(text: string): Forward | undefined {
  const found = /^(?:([\d.]+):)?(\d{1,5}):(\d{1,5})(?:\/(tcp|udp))?$/i.exec(text)
  if (found === null) return undefined
  const [, address = '', port, guestPort, protocol = 'tcp'] = found
  const ports = { port: Number(port), guestPort: Number(guestPort) }
  if (Object.values(ports).some((each) => each < 1 || each > 65_535)) return undefined
  if (address !== '' && !IPV4.test(address)) return undefined
  return { protocol: protocol.toLowerCase() as 'tcp' | 'udp', address, ...ports }
}

export const hasNat = ({ nics }: { nics: readonly { kind: string }[] }): boolean =>
  nics.some(({ kind }) => kind === 'user')

export const forwardsOf = (
  cards: readonly { readonly forwards?: readonly string[] | undefined }[],
): Forward[] => cards.flatMap(({ forwards = [] }) => forwards.flatMap((text) => parseForward(text) ?? []))

/** Whether a listening socket on the host keeps QEMU from listening for a port forward. */
export const takes = (listener: Listener, { protocol, address, port }: Forward): boolean =>
  listener.protocol === protocol &&
  listener.port === port &&
  (listener.address === '' || isAny(address) || listener.address === address)

const isAny = (address: string): boolean => address === '' || address === '0.0.0.0'

/**
 * Returns the host port that a forward occupies, such as `8022/tcp`. The address is ignored: forwards of one port on
 * two addresses are rare enough to be refused.
 */
export function hostPort(text: string): string {
  const forward = parseForward(text)
  return forward === undefined ? text : `${forward.port}/${forward.protocol}`
}
