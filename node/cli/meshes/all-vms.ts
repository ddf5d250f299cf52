/**
 * `vm list --all-meshes`: lists the VMs of every mesh that this machine has logged in to. A mesh that does not answer
 * is named, and makes the exit status 7.
 */
import { envelopeOf, PARTIAL } from '../failures.ts'
import { chosenLogin, loginNames } from '../logins.ts'
import { showOrWatch } from '../output/watch.ts'
import type { Session } from '../session.ts'

export async function listAllVms(session: Session): Promise<number> {
  const meshes = loginNames(session.io.env)
  // Without any login, `chosenLogin` throws an error that says how to log in.
  if (meshes.length === 0) chosenLogin(session.io.env)
  let isPartial = false
  const exit = await showOrWatch(session, 'mesh-vm', async () => {
    const answers = await Promise.allSettled(meshes.map((mesh) => vmsOf(session, mesh)))
    const warnings = answers.flatMap((each, at) =>
      each.status === 'rejected'
        ? `the VMs of ${meshes[at]} are missing: ${envelopeOf(each.reason, '').message}`
        : [],
    )
    isPartial = warnings.length > 0
    const value = answers.flatMap((each) => (each.status === 'fulfilled' ? each.value : []))
    return { value, warnings, asOf: new Date(session.io.nowMs()).toISOString() }
  })
  return exit === 0 && isPartial ? PARTIAL : exit
}

async function vmsOf(session: Session, mesh: string): Promise<object[]> {
  const there = await session.inMesh(mesh)
  try {
    return (await there.get('vm.list')).map((vm) => ({ mesh, ...vm }))
  } finally {
    there.close()
  }
}
