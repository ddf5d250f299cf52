/** A guest moves live between the two sites behind NAT, while a client in the LAN of the third talks to it. */
import type { JobView } from '../../../node/rpc/views.ts'
import { itemOf } from '../../e2e/support.ts'
import { openEchoes } from '../../lab/echoes.ts'
import type { Sites } from '../../lab/sites.ts'
import { lower, median, type Options, type Row } from '../bench.ts'

export async function moves(sites: Sites, { print, quick }: Options): Promise<Row[]> {
  await Promise.all([sites.createGuest('quay', 'web', '--nic shop'), sites.importImage('mast')])
  const client = await sites.routeLan('tower', 'shop')
  const echoes = await openEchoes(client, await sites.addressOf('web'), 7)
  const beyond: number[] = []
  const pauses: number[] = []
  const losses: number[] = []
  for (let count = 0; count < (quick ? 2 : 10); count++) {
    const [from, to] = count % 2 === 0 ? ['quay', 'hill'] : ['mast', 'harbour']
    await echoes.take()
    const { standstillMs } = itemOf<JobView>(
      await sites.godwit(from, `vm move web --to ${to} --mode live -o json`),
    )
    if (standstillMs === null) throw new Error('the move reports no downtime')
    const { lost, sent, silenceMs } = await echoes.take()
    print(`to ${to}: pause ${standstillMs} ms, silence ${silenceMs} ms, ${lost} of ${sent} datagrams lost`)
    beyond.push(silenceMs - standstillMs)
    pauses.push(standstillMs)
    losses.push(lost)
  }
  const typical = `move, median of ${pauses.length}`
  const worst = `move, worst of ${pauses.length}`
  return [
    lower(typical, 'downtime_ms', median(pauses), 'ms'),
    lower(typical, 'silence_ms', median(beyond), 'ms', { must: 250, aim: 75 }),
    lower(typical, 'silence_over_downtime', median(beyond.map((ms, at) => ms / (pauses[at] ?? 0))), 'ratio', {
      must: 0.4,
      aim: 0.2,
    }),
    lower(worst, 'silence_ms', Math.max(...beyond), 'ms', { must: 250, aim: 75 }),
    lower(worst, 'lost_datagrams', Math.max(...losses), 'datagrams', { must: 2, aim: 0 }),
  ]
}
