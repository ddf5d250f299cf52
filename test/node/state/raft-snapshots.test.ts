/** The files that `godwit raft snapshot save` of each release wrote (test/upgrade/record-folders.ts) are read whole. */
import { readFileSync } from 'node:fs'
import test from 'ava'
import { MESH } from '../../../node/state/mesh-machine.ts'
import { SITE } from '../../../node/state/site-machine.ts'
import { envelopeCodec } from '../../../protocols/raft/envelope.ts'
import { decodeSnapshotFile } from '../../../storage/snapshot-file.ts'
import { raftSnapshotOf, RELEASES } from '../../upgrade/released.ts'

function dataOf(commit: string, group: 'mesh' | 'site'): Buffer {
  const path = raftSnapshotOf(commit, group)
  return Buffer.from(decodeSnapshotFile(readFileSync(path), path).data)
}

const namesIn = (records: Readonly<Record<string, { readonly name: string }>>): string[] =>
  Object.values(records)
    .map(({ name }) => name)
    .toSorted()

for (const commit of RELEASES) {
  test(`the snapshot of the mesh that ${commit} saved has its peers and its move, and loses no byte`, (t) => {
    const data = dataOf(commit, 'mesh')
    const envelope = envelopeCodec(MESH).decode(data)
    t.deepEqual(namesIn(envelope.state.peers), ['crane', 'mast', 'quay'])
    t.deepEqual(namesIn(envelope.state.moves), ['till'])
    t.true(data.equals(envelopeCodec(MESH).encode(envelope)))
  })

  test(`the snapshot of a site that ${commit} saved has its VM and its images, and loses no byte`, (t) => {
    const data = dataOf(commit, 'site')
    const envelope = envelopeCodec(SITE).decode(data)
    t.true(namesIn(envelope.state.vms).includes('web'))
    t.deepEqual(namesIn(envelope.state.images), ['data', 'guest'])
    t.true(data.equals(envelopeCodec(SITE).encode(envelope)))
  })
}
