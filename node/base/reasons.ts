/** Turns failures and phrases, which have codes of their own, into reasons (protocols/causes.ts). */
import { type BareCode, because, type Cause, readCause, type Reason } from '../../protocols/causes.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { UNPROTECTED_WHY_MAX } from '../../protocols/limits.ts'
import type { Words } from '../../protocols/wording/phrases.ts'
import { shortened } from './text.ts'

export const SITE_UNREACHABLE = because('site-unreachable', 'no peer of that site is connected')

export const reasonOf = (failure: Failure): Reason =>
  because(causeOfFailure(failure), describeFailure(failure))

/** Returns a failure's reason for display beside the VM's name, which the full text of a hypervisor failure would repeat. */
export const reasonBesideVm = (failure: Failure): Reason =>
  failure.code === 'HYPERVISOR' ? because(causeOfFailure(failure), failure.why) : reasonOf(failure)

/** Shortens the sentence of a reason to the length that gossip carries. */
export const forGossip = ({ cause, why }: Reason): Reason =>
  because(cause, shortened(why, UNPROTECTED_WHY_MAX))

function causeOfFailure(failure: Failure): Cause | BareCode {
  const { code } = failure
  if ('cause' in failure && failure.cause instanceof Object) return readCause(failure.cause)
  if (code === 'SEALED') return 'sealed'
  if (code === 'DISK_FULL') return 'disk-full'
  if (code === 'QUOTA') return 'store-full'
  if (code === 'NO_SOURCE' || code === 'NOT_HELD') return { code: 'no-image', image: failure.image }
  if (code === 'SITE_LIMITED' && failure.at !== undefined)
    return { code: 'site-limited', site: failure.site, at: failure.at }
  return { code: 'other', failure: code }
}

/** Returns the reason for which a host refuses a VM. `otherwise` is the cause of words that tell no more. */
export const refusalOf = (why: Words, otherwise: Cause | BareCode): Reason<Words> =>
  because(causeOfPhrase(why) ?? otherwise, why)

function causeOfPhrase(why: Words): Cause | BareCode | undefined {
  if (typeof why === 'string') return undefined
  if (why.say === 'not-apart' || why.say === 'not-together') return why.say
  if (why.say === 'no-label') return { code: why.say, label: why.key, value: why.value }
  if (why.say === 'other-label') return { code: why.say, label: why.key }
  if ('device' in why) return 'no-device'
  if (why.say !== 'no-bridge') return undefined
  const [other] = why.has.split(' ')
  return { code: why.say, bridge: why.name, ...(other && { other }) }
}
