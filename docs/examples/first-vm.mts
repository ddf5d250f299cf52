// Imports an image, creates a VM of it, and lists the VMs of the mesh:
//
//   node first-vm.mts NAME IMAGE-FILE
import { resolve } from 'node:path'
import { Client, ClientError } from 'godwit/client'

const [name = 'web', file = 'web.qcow2'] = process.argv.slice(2)
const godwit = new Client()
try {
  const { job } = await godwit.ask('image.import', { name, path: resolve(file) })
  await godwit.waitForJob(job, { onProgress: ({ doneBytes }) => console.error(`${doneBytes} bytes`) })
  await godwit.ask('vm.create', { spec: { name, memory: '256MiB', disks: [{ image: name }] } })
  for (const vm of await godwit.ask('vm.list')) console.log(`${vm.site}/${vm.name} is on ${vm.host}`)
} catch (error) {
  if (!(error instanceof ClientError)) throw error
  console.error(`${error.code}: ${error.message}`)
  process.exitCode = error.exit
} finally {
  godwit.close()
}
