/** The free volumes in a set-up. Their data is in backups of their own (node/features/backups/free-volumes.ts). */
import { z } from 'zod'
import { freeVolumes, isTaken } from '../../../state/volumes.ts'
import { askHere } from '../../../toolkit/ask.ts'
import { kept, lost, part, toRestore, untilRestored } from '../part.ts'

export const VOLUMES = part({
  phase: 'before',
  shape: z.array(z.string()),
  capture: ({ agreement }) => freeVolumes(agreement.site.state).map(({ name }) => name),
  steps: (context, saved, { backups, path, setup }) =>
    saved.map((name) => {
      if (isTaken(context.agreement.site.state, name)) return kept('volume', name)
      const backup = backups.findLast(
        ({ site, volume }) => site === setup.site && volume?.name === name && !volume.isImage,
      )
      if (backup === undefined) return lost('volume', name, 'it has no backup here')
      const order = { path, name: `${setup.site}/${name}`, point: backup.point.id, ifGone: true }
      const step = toRestore('volume', name, '', function* () {
        const { job } = yield* askHere(context, 'backup.restore-volume', {
          ...order,
          to: context.config.identity.siteName,
        })
        yield* untilRestored(context, job)
      })
      return { ...step, from: new Date(backup.point.atMs).toISOString() }
    }),
})
