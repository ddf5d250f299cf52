/** The description of a VM comes from another program, which may not have written it in UTF-8. */
import test from 'ava'
import { textIn } from '../../../../node/cli/imports/source.ts'
import { type Keys, specFor } from '../../../../node/vm/imports/foreign-vm.ts'
import { proxmoxVm } from '../../../../node/vm/imports/proxmox-vm.ts'

const DISK = 'virtio0: local:vm-1-disk-0\n'

function nameOf(text: string, encoding: BufferEncoding, keys: Keys = {}): string {
  const vm = proxmoxVm(textIn(Buffer.from(text, encoding)))
  return specFor(vm, { keys, links: new Map(), takenImages: new Set() }).spec.name
}

test('a description is read in UTF-16, and with remarks in any encoding', (t) => {
  t.is(nameOf(`\uFEFFname: Köln\n${DISK}`, 'utf16le'), 'koln')
  t.is(nameOf(`# Köln\nname: till\n${DISK}`, 'latin1'), 'till')
})

test('a value that did not decode is refused, unless the command replaces it', (t) => {
  t.throws(() => nameOf(`name: Köln\n${DISK}`, 'latin1'), { message: /its name is not UTF-8 text/ })
  t.is(nameOf(`name: Köln\n${DISK}`, 'latin1', { name: 'till' }), 'till')
  t.throws(() => nameOf('name: till\nvirtio0: local:köln.raw\n', 'latin1'), {
    message: /virtio0 is not UTF-8 text/,
  })
})
