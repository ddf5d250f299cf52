/** Jobs that read a whole image. */
import test from 'ava'
import { type Done, failed, must } from '../../../../protocols/outcome.ts'
import { formed } from '../monitoring/shops.ts'

/** Stands for the work of a port, and ends only when it is cancelled. */
const endless = (...args: unknown[]) => ({
  cancel: () => (args.at(-1) as Done<never>)(failed({ code: 'CANCELLED', what: 'the work' })),
})

const JOBS = [
  ['image.verify', {}],
  ['image.publish', { path: '/base.torrent', listen: '127.0.0.1:6881' }],
] as const

for (const [method, params] of JOBS)
  test(`job cancel ends ${method} while it reads the image`, (t) => {
    const { ask, node, pass } = formed()
    const { jobs, ports } = node.context
    ports.images.verify = endless
    ports.gateway.hash = endless
    const { job } = must(ask(method, { name: 'base', ...params })) as { job: string }
    pass(5_000)
    t.is(jobs.get(job)?.state, 'running')
    must(ask('job.cancel', { name: job }))
    pass(1_000)
    t.like(jobs.get(job), { state: 'cancelled', error: 'the work was cancelled' })
  })
