/** Changes that build on a spec that the command has read. A merge patch replaces a whole list, so it could undo another command's change. */
import { envelopeOf } from './failures.ts'
import type { Session } from './session.ts'

/** Of commands that meet, one succeeds in each round. */
const ATTEMPTS = 20
const PAUSE_MS = 200

/** The parameters of `vm.set` that make it fail unless the VM still has this spec. */
export type Bind = (spec: object) => Promise<{ ifDigest?: string }>

export const boundTo: Bind = async (spec) => ({
  ifDigest: (await import('../vm/spec-digest.ts')).digestOf(spec),
})

/** Runs `change`, which reads the spec and sends its patch, again while other changes come between the two. */
export async function retryOnConflict<T>(session: Session, change: (bind: Bind) => Promise<T>): Promise<T> {
  let bind = boundTo
  for (let attempt = 1; ; attempt++) {
    try {
      return await change(bind)
    } catch (error) {
      const { code, message } = envelopeOf(error, '')
      const isOlderPeer = bind === boundTo && message.includes('ifDigest')
      // Older peers have no code for these, and word them alike.
      const isConflict = code === 'STALE' || /has changed since it was read|another vm set/.test(message)
      if (attempt === ATTEMPTS || !(isOlderPeer || isConflict)) throw error
      if (isOlderPeer) bind = () => Promise.resolve({})
      else await session.io.sleep(PAUSE_MS)
    }
  }
}
