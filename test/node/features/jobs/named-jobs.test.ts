import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a job is found by the name of its VM: the one that runs, on any peer', (t) => {
  const mesh = new Mesh()
  const near = mesh.context('aa-1').jobs
  const far = mesh.context('aa-2').jobs
  near.begin('01JD000000000000000000JOB1', 'move', 'web')
  near.end('01JD000000000000000000JOB1', undefined)
  const found = (): unknown => mesh.value('aa-1', 'job.show', { name: 'web' })
  t.like(found(), { state: 'done' })
  far.begin('01JD000000000000000000JOB2', 'move', 'web')
  t.like(found(), { id: '01JD000000000000000000JOB2' })
  // The other peer has the job, and nothing can cancel it.
  t.like(mesh.answer('aa-1', 'job.cancel', { name: 'web' }), {
    ok: false,
    failure: { code: 'ILLEGAL_STATE' },
  })
})
