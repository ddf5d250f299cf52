/**
 * Signs a request for each host that refuses it because a signature is missing, and repeats the request
 * (node/api/signers/border.ts).
 */
import { randomUUID } from 'node:crypto'
import { failed, type Outcome } from '../../../protocols/outcome.ts'
import type { Answered, ControlClient } from '../../endpoints/control/client.ts'
import type { Challenge } from '../../rpc/operations/signers.ts'
import { signed } from './signing-key.ts'

/** The most signature challenges for one request. `peer remove` from another machine gets five. */
const CHALLENGES_MAX = 8

/**
 * Signs the hosts' challenges and repeats the request. If the command has no signing key, returns the refusal.
 * @throws GodwitError for a key that cannot be used
 */
export async function askSigned(
  command: Parameters<typeof signed>[0],
  client: ControlClient,
  { method, params, timeoutMs }: { method: string; params: object; timeoutMs: number },
  refused: Outcome<Answered>,
): Promise<Outcome<Answered>> {
  const challenges: Challenge[] = []
  let outcome = refused
  while (!outcome.ok && outcome.failure.code === 'SIGNATURE_NEEDED' && outcome.failure.challenge) {
    const { challenge, ...failure } = outcome.failure
    const next = challenge as Challenge
    const isRepeated = challenges.some(
      ({ host, question }) => host === next.host && question === next.question,
    )
    if (isRepeated || challenges.push(next) > CHALLENGES_MAX) return failed({ ...failure, why: 'altered' })
    // All challenges are signed again, because the refused attempt has used up the signatures for the earlier hosts.
    for (const each of challenges) {
      const order = { ...each, method, params: JSON.stringify(params), nonce: randomUUID() }
      const signature = await signed(command, 'request', order)
      if (signature === undefined) return failed(failure)
      const presented = await client.ask('signature.present', { order, signature }, timeoutMs)
      if (!presented.ok) return presented
    }
    outcome = await client.ask(method, params, timeoutMs)
  }
  return outcome
}
