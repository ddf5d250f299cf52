/** The `capacity` command, which forecasts when sites run out of memory or disk. */
import type { Command } from '../command.ts'
import { PARTIAL, usage } from '../failures.ts'

export const CAPACITY: Command = {
  name: 'capacity',
  group: 'Room and placement',
  summary:
    'Show when each site runs out of memory or disk, and which VMs are idle, of the wrong size or unusual',
  about:
    'It judges by the history that hosts keep: a trend needs six days of it, and a VM a week. It exits with 7 if a site or a host ' +
    'does not answer.',
  options: [{ flags: '--site <site>', summary: 'ask only this site', complete: 'site' }],
  examples: [
    ['capacity', 'of all sites'],
    ['capacity --site hill', 'of one site'],
    ['capacity --filter finding=idle -o name', 'the names of idle VMs'],
  ],
  lists: true,
  timeout: '2m',
  async run(session) {
    if (session.has('watch'))
      usage('--watch: the findings change once an hour; type godwit top to follow the load')
    const answered = await session.ask('capacity', { site: session.text('site') })
    const missing = answered.value.filter(({ finding }) => finding === 'no-answer' || finding === 'older')
    const warnings = missing.length === 0 ? [] : [`without ${missing.map(({ name }) => name).join(', ')}`]
    await session.show('capacity', { ...answered, warnings })
    return missing.length === 0 ? 0 : PARTIAL
  },
}
