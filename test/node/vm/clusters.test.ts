import { readdirSync, readFileSync } from 'node:fs'
import test from 'ava'
import { place, verdictsOn } from '../../../node/placement/place.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import { parseCluster } from './cluster-text.ts'

const folder = new URL('../../fixtures/clusters/', import.meta.url)

for (const file of readdirSync(folder).toSorted((a, b) => (a < b ? -1 : 1))) {
  const { hosts, cases } = parseCluster(readFileSync(new URL(file, folder), 'utf8'))
  for (const { request, expected } of cases) {
    test(`${file}: ${request.vm}`, (t) => {
      const placed = place(request, hosts)
      const chosen = placed.ok ? hosts.find(({ id }) => id === placed.host)?.name : 'nowhere'
      const reasons = verdictsOn(request, hosts).map(({ host, verdict: { refusal } }) => {
        const percent = Math.round((host.committed.memoryMiB / Math.max(1, host.capacity.memoryMiB)) * 100)
        const share = `${host.name === chosen ? 'chosen: ' : ''}${percent} % of its memory is committed`
        return `${host.name}: ${spelled(refusal ?? share)}`
      })
      t.deepEqual([`-> ${chosen}`, ...reasons], expected)
    })
  }
}
