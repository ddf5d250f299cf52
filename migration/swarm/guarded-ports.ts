/**
 * Wraps the swarm's ports for one download. Every callback that the download passes to a port runs inside the
 * download's guard, so that a bug ends only that download.
 */
import type { SwarmPorts } from './ports.ts'

type Callback = (...args: unknown[]) => unknown
type Guard = (callback: Callback) => Callback

export function guardedPorts(ports: SwarmPorts, guard: Guard): SwarmPorts {
  const { blocks, chunks, clock, directory, manifests } = ports
  return {
    ...ports,
    chunks: guarded(chunks, guard),
    clock: guarded(clock, guard),
    directory: guarded(directory, guard),
    manifests: guarded(manifests, guard),
    ...(blocks && {
      blocks: { ...blocks, lists: guarded(blocks.lists, guard), work: guarded(blocks.work, guard) },
    }),
  }
}

function guarded<Port extends object>(port: Port, guard: Guard): Port {
  const get = (_: Port, key: string | symbol): unknown => {
    const member: unknown = Reflect.get(port, key)
    if (!isCallback(member)) return member
    return (...args: unknown[]) =>
      member.apply(
        port,
        args.map((each) => (isCallback(each) ? guard(each) : each)),
      )
  }
  return new Proxy(port, { get })
}

const isCallback = (value: unknown): value is Callback => typeof value === 'function'
