/** A site tells on request how far its hosts have come with the images of a fleet. */
import test from 'ava'
import type { FleetSite } from '../../../../node/rpc/operations/fleet-sites.ts'
import { must } from '../../../../protocols/outcome.ts'
import { simGuestImage } from '../../../../simulator/guest.ts'
import { simulated } from '../../../pairs/simulated.ts'

const BYTES = 8 * 1024 ** 2

test('a download is listed with its bytes and sources while it runs, and only on request', (t) =>
  simulated(async (stage) => {
    stage.cluster.images.set(
      '/large',
      simGuestImage({ seed: 9, bytes: BYTES, chunkBytes: 65_536, dataChunks: 120 }),
    )
    stage.cluster.network.links.setUplink('hill', 4)
    const at = { peer: 'harbour-1' }
    await stage.type(at, 'image import large /large --format raw'.split(' '))
    const fleet = { fleet: 'till', sites: ['hill'], vm: { memory: '64MiB', disks: [{ image: 'large' }] } }
    // A site that answers would get the image as a holder of the revision, before the rollout begins.
    stage.cluster.network.cutSite('hill')
    for (let turn = 0; turn < 8; turn++) await stage.linger()
    const applied = await stage.type(at, ['apply', '-f', '-', '--yes'], JSON.stringify(fleet))
    stage.cluster.network.heal()
    const show = (more: object) =>
      stage.ask<FleetSite>('harbour-1', 'fleet.site', { name: 'till', site: 'hill', ...more })
    const seen: NonNullable<FleetSite['downloads']> = []
    await stage.until('the VM', async () => {
      const shown = await show({ downloads: true })
      if (shown.ok) seen.push(...(shown.value.downloads ?? []))
      return shown.ok && shown.value.vms.length > 0
    })
    t.is(applied.code, 0, applied.out)
    t.like(
      seen.findLast(({ wireBytes }) => wireBytes > 0),
      // The three hosts of harbour keep the revision, because no other site answered when it was published.
      { totalBytes: BYTES, sources: 3 },
    )
    t.deepEqual(must(await show({ downloads: true })).downloads, [])
    t.false('downloads' in must(await show({})))
  }))
