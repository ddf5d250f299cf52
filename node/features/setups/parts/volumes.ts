/** The free volumes in a set-up. Their data is in backups of their own (node/features/backups/free-volumes.ts). */
import { z } from 'zod'
import { isRemoved } from '../../../state/mesh.ts'
import { freeVolumes, isTaken, recordNamed } from '../../../state/volumes.ts'
import { askHere } from '../../../toolkit/ask.ts'
import { proposeSite } from '../../../toolkit/logs.ts'
import { byHand, kept, lost, part, toRestore, untilRestored } from '../part.ts'

export const VOLUMES = part({
  phase: 'before',
  shape: z.array(z.string()),
  capture: ({ agreement }) => freeVolumes(agreement.site.state).map(({ name }) => name),
  steps: (context, saved, { backups, path, setup }) =>
    saved.map((name) => {
      const { mesh, site: own } = context.agreement
      const { content, host = '' } = recordNamed(own.state, name) ?? {}
      const isLost = content !== undefined && isRemoved(mesh.state, host)
      if (isTaken(own.state, name) && !isLost) return kept('volume', name)
      const backup = backups.findLast(
        ({ site, volume }) => site === setup.site && volume?.name === name && !volume.isImage,
      )
      if (backup === undefined) return lost('volume', name, 'it has no backup here')
      // The record of a lost volume is given up only for the very same data, because its host may still return.
      if (isLost && backup.point.disks[0]?.image !== content.image)
        return byHand(
          'volume',
          name,
          `it was lost with later data than its backup: godwit volume restore ${name} --from ${path} --as NAME`,
        )
      const order = { path, name: `${setup.site}/${name}`, point: backup.point.id, ifGone: true }
      const step = toRestore('volume', name, '', function* () {
        if (isLost) yield* proposeSite(context, { kind: 'volume-delete', name })
        const { job } = yield* askHere(context, 'backup.restore-volume', {
          ...order,
          to: context.config.identity.siteName,
        })
        yield* untilRestored(context, job)
      })
      return { ...step, from: new Date(backup.point.atMs).toISOString() }
    }),
})
