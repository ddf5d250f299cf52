import test from 'ava'
import {
  describeOwner,
  keptReference,
  mustSurvive,
  pointImages,
  ownersByImage,
  type Reference,
} from '../../../../node/features/images/store/references.ts'

const disk = (image: string) => ({ image, bytes: 1 })

const rows: readonly (readonly [what: string, by: Reference[], found: Record<string, string[]>])[] = [
  ['nothing', [], {}],
  ['a VM with a grant', [{ kind: 'vm', name: 'web', images: ['a', 'b'] }], { a: ['vm web'], b: ['vm web'] }],
  ['a move', [{ kind: 'move', name: 'web', images: ['a', 'c'] }], { a: ['move of web'], c: ['move of web'] }],
  ['a move that does not know its images yet', [{ kind: 'move', name: 'web', images: undefined }], {}],
  [
    'a kept copy, with what its driver needs and its content',
    [keptReference({ name: 'v1.1', vm: 'v1', atMs: 0, neededImages: ['a'], content: [disk('c')] })],
    { a: ['kept copy of v1'], c: ['kept copy of v1'] },
  ],
  ['a pin', [{ kind: 'pin', images: ['a'] }], { a: ['pin'] }],
  ['a job', [{ kind: 'use', images: ['a', 'a'] }], { a: ['in use'] }],
  [
    'several references, equal ones once',
    [
      { kind: 'vm', name: 'web', images: ['a', 'a'] },
      { kind: 'vm', name: 'db', images: ['a'] },
      { kind: 'pin', images: ['a'] },
    ],
    { a: ['vm web', 'vm db', 'pin'] },
  ],
]

for (const [what, by, found] of rows)
  test(`references to images: ${what}`, (t) => {
    const owners = ownersByImage(by)
    const described = by.flatMap(({ images = [] }) =>
      images.map((image) => [image, owners.get(image)?.map(describeOwner)]),
    )
    t.deepEqual(Object.fromEntries(described), found)
  })

test('images in the catalog, and those that disks consist of, must survive', (t) => {
  const all = mustSurvive(
    [{ image: 'a' }],
    [{ disks: [disk('b')] }, { disks: [disk('a')] }],
    [{ content: [disk('c')] }],
  )
  t.deepEqual([...all].sort(), ['a', 'b', 'c'])
})

test('tells the newest point of each VM from older ones, and leaves out images with other owners', (t) => {
  const { newest, isOlder } = pointImages([
    { kind: 'point', name: 'web', images: ['w1', 'data'] },
    { kind: 'point', name: 'web', images: ['w2', 'data'] },
    { kind: 'point', name: 'web', images: ['w3', 'data'] },
    { kind: 'point', name: 'db', images: ['d1'] },
    { kind: 'vm', name: 'web-old', images: ['w2'] },
    { kind: 'use', images: ['w1'] },
  ])
  t.deepEqual([[...newest], ['w1', 'w2', 'w3', 'data', 'd1'].filter(isOlder)], [['w3', 'data', 'd1'], ['w1']])
})
