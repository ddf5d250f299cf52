/**
 * Retries a command that attaches a volume until the volume is free. A volume that was just detached from a VM is free
 * once that VM's host has stored it.
 */
import { failureOf } from '../../../protocols/errors.ts'
import type { Session } from '../session.ts'
import { Wait } from './wait.ts'

const AGAIN_MS = 500

export async function onceStored<T>(session: Session, attempt: () => Promise<T>): Promise<T> {
  const wait = new Wait(session)
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      const failure = failureOf(error)
      if (failure.code !== 'VOLUME_REFUSED' || wait.leftMs <= 0) throw error
      const isComing =
        failure.cause === 'leaving'
          ? await isStoring(session, failure)
          : failure.cause === 'lost' && failure.standby !== undefined
      if (!isComing || !(await wait.pause(AGAIN_MS))) throw error
    }
  }
}

/**
 * Returns whether the volume is being stored without a problem, so that a retry can succeed. It asks the refusing site,
 * which may be another site.
 */
async function isStoring(
  session: Session,
  { by, site: named, volume }: { by: string; site?: string; volume: string },
): Promise<boolean> {
  const site =
    named ??
    (await session.get('vm.show', { name: by }).then(
      ({ vm }) => vm.site,
      () => session.text('site'),
    ))
  const view = await session.get('volume.show', { name: volume, site }).catch(() => undefined)
  return view?.why === '' && view.state !== 'detaching'
}
