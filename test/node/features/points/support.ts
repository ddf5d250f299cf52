/** What tests of recovery points do to a simulated mesh. */
import assert from 'node:assert/strict'
import type { Method } from '../../../../node/rpc/operations.ts'
import type { PointView } from '../../../../node/rpc/operations/points.ts'
import type { JobView } from '../../../../node/rpc/views.ts'
import { TypedMesh } from '../../typed-mesh.ts'

type Result = Record<'before' | 'id' | 'point', string> & JobView['result']

export class PointMesh extends TypedMesh {
  /** Starts a job, and waits for its end. */
  ended(at: string, method: Method, params: object): JobView {
    const started = this.typed<{ job: string }>(at, method, params)
    assert(started.ok, JSON.stringify(started))
    const find = (): JobView | undefined =>
      this.cluster.hosts.map(({ node }) => node?.context.jobs.get(started.value.job)).find(Boolean)
    this.until(`${method} ends`, () => find()?.state !== 'running')
    return find() as JobView
  }

  /** The result of a job that has to succeed. */
  done(at: string, method: Method, params: object): Result {
    const { error, result, state } = this.ended(at, method, params)
    assert.equal(state, 'done', error)
    return result as Result
  }

  points(at: string, name: string, snapshots = false): PointView[] {
    return this.value<{ points: PointView[] }>(at, 'point.list', { name, snapshots }).points
  }

  /** The count of the VM's guest. */
  count(id: string): number {
    const guest = this.guests().find(({ vm }) => vm === id)
    assert(guest, `${id} does not run`)
    return guest.count
  }

  /** Cuts the power of a host, and waits until its peer is ready again. */
  reboot(name: string): void {
    const host = this.host(name)
    host.cutPower()
    host.start()
    this.until(`${name} is ready`, () => host.node?.ready() === true)
  }
}
