/**
 * The context that requests and streams get. Each callback that they pass to a part or a port runs in their scope
 * (node/base/events/bugs.ts), so no handler has to guard its own. The parts keep their plain ports: the timers of a log never belong to a
 * request that happens to start them.
 *
 * Its parts are proxies. A WeakMap that requests share with the peer's own loops takes data as its key, such as `config`.
 */
import type { Bugs } from '../base/events/bugs.ts'
import type { Context } from './context.ts'
import { ok } from '../../protocols/outcome.ts'

type Callback = (...args: unknown[]) => unknown

export function scopedContext(context: Context): Context {
  const { bugs } = context
  const known = new WeakMap<object, object>([[bugs, bugs]])
  const scoped = (value: object): object => {
    if (!known.has(value)) known.set(value, isPart(value) ? new Proxy(value, { get }) : value)
    return known.get(value) ?? value
  }
  const get = (part: object, key: string | symbol): unknown => {
    const member: unknown = Reflect.get(part, key)
    if (!isCallback(member)) return isObject(member) ? scoped(member) : member
    return (...args: unknown[]) => held(bugs, member.call(part, ...args.map((each) => bound(bugs, each))))
  }
  return scoped(context) as Context
}

/** Binds an argument that is a callback, or a record with callbacks. */
function bound(bugs: Bugs, argument: unknown): unknown {
  if (isCallback(argument)) return bugs.bind(argument)
  if (!isObject(argument) || !isRecord(argument) || !hasCallbacks(argument)) return argument
  return Object.fromEntries(
    Object.entries(argument).map(([key, each]) => [
      key,
      isCallback(each) ? bugs.bind(each.bind(argument)) : each,
    ]),
  )
}

/** A result with `release`, such as the use of an image or reserved space, is released when the scope fails. */
function held(bugs: Bugs, result: unknown): unknown {
  if (!isObject(result) || !isRecord(result) || !('release' in result) || !isCallback(result.release))
    return result
  const release = result.release.bind(result)
  const end = bugs.ensure(() => release())
  return { ...result, release: () => end(ok(undefined)) }
}

/** A part has methods. Data and collections, such as the state of a group, are handed out as they are. */
const isPart = (value: object): boolean =>
  isRecord(value) ? hasCallbacks(value) : !(Symbol.iterator in value)

const isCallback = (value: unknown): value is Callback => typeof value === 'function'
const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null
const isRecord = (value: object): boolean => Object.getPrototypeOf(value) === Object.prototype
const hasCallbacks = (value: object): boolean => Object.values(value).some(isCallback)
