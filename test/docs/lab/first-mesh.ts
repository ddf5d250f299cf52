/** Makes the mesh with which a page begins, by the commands that a user would type. */
import { mkdirSync } from 'node:fs'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import type { Situation } from '../situation.ts'
import type { Host } from './host.ts'
import type { PageLab } from './page-lab.ts'

/** The hosts offer the same room on every machine. */
const CAPACITY = { cpus: 8, memoryMiB: 16_384, diskGiB: 500 }
/** A guest writes this to its console when it has booted. */
const BOOTED = { tiny: 'godwit-guest boot', small: 'small-linux: ready', debian: 'Cloud-init .* finished' }

/** @param run Runs a script on a host, and throws if the script fails. */
export async function formMesh(
  lab: PageLab,
  { config, guest, sites, hosts = Object.values(sites).flat() }: Situation,
  run: (host: Host, script: string) => Promise<void>,
): Promise<void> {
  const members = hosts.map((name) => lab.host(name))
  for (const host of members) host.configure({ capacity: CAPACITY })
  for (const [name, keys] of Object.entries(config)) {
    lab.host(name).configure(keys)
    for (const folder of Object.values(keys['pools'] ?? {}))
      mkdirSync(lab.host(name).file(String(folder)), { recursive: true })
  }
  const [founder, ...others] = members
  if (founder === undefined) return

  await run(founder, `godwit init --site ${founder.place.site}; systemctl start godwit`)
  for (const { place } of others)
    await run(
      founder,
      `godwit token create --site ${place.site} --trusted | ssh ${place.name} 'godwit join && systemctl start godwit'`,
    )
  // A new peer gets its vote after some seconds, and only a mesh with three peers has more than one voter.
  const voters = members.length < 3 ? 1 : 3
  const isSettled = `all(.items[]; .leader != "" and .level == ${FEATURE_LEVEL} and (.group != "mesh" or (.voters | length) >= ${voters}))`
  for (const host of members)
    await run(host, `until godwit raft list -o json | jq -e '${isSettled}' >/dev/null; do sleep 3; done`)
  if (guest === 'none') return
  await run(founder, `godwit vm create web --image debian:13 --host ${founder.place.name}`)
  await run(founder, `grep -q '${BOOTED[guest]}' <(godwit vm logs web -f); kill $! || :`)
}
