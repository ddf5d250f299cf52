import test from 'ava'
import { DISK_IS_FULL, type Objects, unusable } from '../../../storage/backup/objects.ts'
import { keepSpare, usingSpare } from '../../../storage/backup/spare.ts'

/** A place with room for `roomBytes`. */
function placeOf(place: string, roomBytes: number) {
  const files = new Map<string, number>()
  const objects = {
    place,
    async put(name: string, { length }: Uint8Array) {
      if (files.values().reduce((a, b) => a + b, length) > roomBytes) throw unusable(place, DISK_IS_FULL)
      files.set(name, length)
    },
    list: async (folder: string) =>
      [...files.keys()].filter((name) => name.startsWith(folder)).map((name) => ({ name })),
    remove: async (name: string) => void files.delete(name),
  }
  return { files, objects: objects as unknown as Objects }
}

test('work on a full disk gets the room of the spare file, and other work leaves it', async (t) => {
  const { files, objects } = placeOf('/usb', 4 * 1024 ** 2)
  await keepSpare(objects)
  await t.throwsAsync(usingSpare(objects, () => Promise.reject(unusable('/usb', 'it is gone'))))
  t.deepEqual([...files.keys()], ['spare/room'])
  await usingSpare(objects, () => objects.put('packs/1', Buffer.alloc(1)))
  await keepSpare(objects)
  t.deepEqual([...files.keys()], ['packs/1'])
})

test('what a killed peer has left of a spare file does not count as one', async (t) => {
  const { files, objects } = placeOf('/usb', Infinity)
  files.set('spare/room.partial', 1)
  await keepSpare(objects)
  t.is(files.get('spare/room'), 4 * 1024 ** 2)
})

test('a bucket gets no spare file', async (t) => {
  const { files, objects } = placeOf('s3://shop', Infinity)
  await keepSpare(objects)
  t.is(files.size, 0)
})
