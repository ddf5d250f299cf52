import test from 'ava'
import type { VolumeRecord } from '../../../node/state/volume-record.ts'
import { foundFor } from '../../../node/state/volumes.ts'

const volume = (name: string, project = '') => ({ name, project }) as VolumeRecord

test('every volume that was found for a lost one is named, within its project', (t) => {
  const volumes = [
    ...['data', 'data-2', 'data-found', 'data-found-3', 'data-foundry'].map((name) => volume(name)),
    volume('data-found-2', 'shop'),
  ]
  t.deepEqual(foundFor({ volumes }, volume('data')), ['data-found', 'data-found-3'])
})
