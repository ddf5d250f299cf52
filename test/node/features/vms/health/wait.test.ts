/** `godwit wait` with simulated peers, typed at another site than the VM's. */
import { simulated } from '../../../../pairs/simulated.ts'
import type { Ran } from '../../../../pairs/stage.ts'
import { long } from '../../../../tier.ts'

long('wait ends when the VMs are healthy, in sync, armed and stopped', async (t) => {
  await simulated(async (stage) => {
    const type = async (peer: string, line: string): Promise<Ran> => {
      const ran = await stage.type({ peer }, line.split(' '))
      t.is(ran.code, 0, `${line}: ${ran.err}`)
      return ran
    }
    for (const name of ['web', 'db'])
      await type(
        'harbour-1',
        `vm create ${name} --image guest --forward 80${name.length}0:80 --health http:80/up`,
      )
    await stage.linger()
    const { out } = await type('hill-2', 'wait vm/web harbour/db --for healthy')
    t.is(out.match(/healthy/g)?.length, 2)
    const changes = { failover: 'automatic', protect: { rpo: '0' } }
    t.like(await stage.ask('harbour-1', 'vm.set', { name: 'web', changes, dryRun: false }), { ok: true })
    await type('hill-2', 'wait web --for in-sync')
    await type('hill-2', 'wait web --for armed')
    await Promise.all([type('hill-2', 'wait db --for stopped'), type('harbour-2', 'vm stop db')])
  })
})
