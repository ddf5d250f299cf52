/** Templates and tables: a cell stays one value. */
import test from 'ava'
import { z } from 'zod'
import { jsonSchemaOf } from '../../../../node/cli/files/schema.ts'
import { parseYaml } from '../../../../node/base/config/yaml.ts'
import { termsOf } from '../../../../node/features/fleets/rules/render.ts'
import type { RenderedRevision } from '../../../../node/features/fleets/rules/revision.ts'
import { readSiteTable } from '../../../../node/features/fleets/rules/site-table.ts'
import { splitSealed } from '../../../../node/vm/user-data/sealed-user-data.ts'
import { fillSecrets } from '../../../../node/vm/user-data/secret-filling.ts'
import { must } from '../../../../protocols/outcome.ts'

function terms(
  { vm, ...keys }: { vm?: object; [key: string]: unknown },
  values: Record<string, string>,
  sealed?: string,
): RenderedRevision {
  const template = { secrets: { x: { env: 'X' } }, ...keys, vm: { disks: [{ size: 1 }], ...vm } }
  return must(
    termsOf(
      {
        fleet: 'till',
        project: 'default',
        images: {},
        template,
        sites: { aa: { values, ...(sealed && { sealed }) } },
      },
      'aa',
    ),
  )
}
const config = (text: string): { vm: object } => ({
  vm: { cloudInit: { userData: `#cloud-config\n${text}` } },
})
const parse = (text: string): unknown =>
  must(parseYaml({ code: 'SPEC_INVALID', file: '', text, bytesMax: 9_999, schema: z.unknown() }))

test('a cell gets the type of its key', (t) => {
  const vm = {
    cpus: '${site.n}',
    autostart: '${site.Auto Start}',
    labels: { till: '${site.n}', rack: '${site.rack}' },
  }
  const template = { defaults: { Rack: '' }, count: '${site.n}', update: { window: '${site.night}' }, vm }
  const made = terms(template, { n: '002', autostart: 'FALSE', night: '02:00-04:00', timezone: 'Asia/Tokyo' })
  t.like(made, {
    spec: { cpus: 2, autostart: false },
    count: { min: 2, max: 2 },
    window: { from: 120 },
    timeZone: 'Asia/Tokyo',
  })
  t.deepEqual(made.spec.labels, { till: '002' })
  const forEditors = z.fromJSONSchema(jsonSchemaOf(undefined))
  const document = {
    ...template,
    fleet: 'till',
    sites: 'a.csv',
    vm: { ...vm, memory: '2GiB', disks: [{ size: 1, replace: true }] },
  }
  t.true(forEditors.safeParse(document).success)
  t.false(forEditors.safeParse({ ...document, count: 'many' }).success)
})

test('the guest reads a cell as it stands in the table', (t) => {
  const template = config(
    "a: ${site.v} # remark\nb:\n  - |\n    ${site.v}{secret.x}${site.v}${secret.x}\n  - ['${site.v}', '${HOME} $${site.v}']\n",
  )
  for (const v of [
    '007',
    'no',
    '\'"\\ #: [',
    'x\nruncmd: [reboot]',
    '${secret.x}',
    '${secret.}',
    '${site.name}',
    '$',
    '$&',
  ]) {
    const filled = fillSecrets(
      splitSealed(terms(template, { v }, 'envelope').spec.cloudInit?.userData ?? '').text,
      new Map([['x', 'S']]),
    )
    t.deepEqual('text' in filled && parse(filled.text), {
      a: v,
      b: [`${v}{secret.x}${v}S\n`, [v, '${HOME} ${site.v}']],
    })
  }
  const written = terms(
    config('mode: 0644\nmtu: !!int ${site.v}\nruncmd: [[sh, -c, echo $1, sh, "${site.v}"]]'),
    { v: '9' },
  )
  t.is(
    written.spec.cloudInit?.userData,
    '#cloud-config\nmode: 0644\nmtu: !!int "9"\nruncmd: [[sh, -c, echo $1, sh, "9"]]',
  )
})

test('a placeholder is refused where its value would be parsed or shown', (t) => {
  for (const [template, message] of [
    [config('runcmd:\n- echo ${site.v}'), /runcmd\[0\]: a shell/],
    [config('a: &a echo ${secret.x}\nbootcmd: [[sudo, bash, -euc, *a]]'), /bootcmd\[0\]: a shell/],
    [config('write_files: [{ content: "#!/bin/sh\\n${site.v}" }]'), /write_files\[0\]: a shell/],
    [config('a: [${site.v}]'), /needs quotes/],
    [config('a: !!int ${site.v}'), /is no !!int/],
    [config('a: ${site.constructor}'), /has no column/],
    [{ vm: { cloudInit: { userData: '#!/bin/sh\necho ${site.v}' } } }, /only #cloud-config/],
    [{ update: { checks: ['ping ${site.v}'] } }, /a shell/],
    [{ secrets: { x: { exec: ['sh', '-c', 'cat ${site.v}'] } } }, /a shell/],
    [{ vm: { labels: { a: '${secret.x}' } } }, /every peer may read/],
  ] as const)
    t.throws(() => terms(template, { v: 'a' }), { message })
})

test("a secret's version changes the digest, and its envelope does not", (t) => {
  const digest = (version: number, sealed: string): string =>
    terms({ ...config('a: ${secret.x}'), secrets: { x: { env: 'X', version } } }, {}, sealed).digest
  t.is(digest(1, 'a'), digest(1, 'b'))
  t.not(digest(1, 'a'), digest(2, 'a'))
})

const table = (text: string, encoding?: BufferEncoding): unknown =>
  must(readSiteTable(Buffer.from(text, encoding), 'a.csv', new Set(['tillno']))).map((row) => [
    row.get('name')?.text,
    row.get('tillno')?.text,
  ])

test('a table is read as spreadsheets save it', (t) => {
  for (const read of [
    table('\uFEFFName,Till No.\r\naa,007\r\nbb,"1,50"\r\n,\r\n'),
    table('sep=;\nShops, north\n\n;SITE;till_no;Town\n;aa;="007";Köln\n;bb;1,50', 'latin1'),
    table('# "till", "no" and more\nname, "tillno"\naa, "007" \nbb, "1,50"'),
    table('\uFEFFname\ttillno\raa\t007\r# closed\rbb\t1,50', 'utf16le'),
  ])
    t.deepEqual(read, [
      ['aa', '007'],
      ['bb', '1,50'],
    ])
})

test('a table that may have lost data is refused', (t) => {
  for (const [text, message] of [
    ['name,note\naa,"open\nbb,x', /2:2: row: this quote/],
    ['name,note\naa,"open\nbb,"x"\ncc,y', /2:2: row: this quote/],
    ['name,tillno\naa,1,50', /2:3: row: has more cells/],
    ['name,tillno,Till No\naa,1,2', /1:3: tillno: another column/],
    ['name,tillno\naa,Köln', /2:2: tillno: is not UTF-8/],
    ['name,tillno\naa,4.00638E+12', /rounded/],
    ['aa,1', /needs the column name/],
  ] as const)
    t.throws(() => table(text, 'latin1'), { message })
  for (const cell of '#N/A #NV #BEZUG! #¡REF! #N/B #DEEL/0! #ИМЯ? #Н/Д #N/D #I/T #N.A. #SAKNAS Err:502'.split(
    ' ',
  ))
    t.throws(() => table(`name,tillno\naa,${cell}`), { message: /formula/ }, cell)
})
