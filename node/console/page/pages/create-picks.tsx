/** The tiles with which the form for a new VM chooses its source and its protection. */
import { size } from '../../../base/phrases.ts'
import { mayAdvise } from '../../../state/advised-sites.ts'
import { type Draft, FIELDS, type Source, SOURCES } from '../../model/creation.ts'
import { textsOf } from '../../model/orders.ts'
import { Pick, Segments } from '../parts/choices.tsx'
import { Fields, type FormProps, Refused } from '../parts/fields.tsx'
import { capitalised } from '../parts/layout.tsx'
import { Upload } from '../parts/upload.tsx'
import { hostsAt, mayAsk, mayRun, mesh, setup } from '../state/mesh.ts'
import { SELDOM_MS, useRead } from '../state/reads.ts'

/** Further images are chosen by typing their name. */
const TILES_MAX = 9

/** The sources for an operator who may not import images at the console's site, as the catalog would. */
const { catalog: _, ...STORED_SOURCES } = SOURCES

type Editing = { draft: Draft; edit: (change: (before: Draft) => Draft) => void }

export function SourcePicks({ draft: { source, values }, edit, form }: Editing & { form: FormProps }) {
  const images = useRead('image.list', {}, SELDOM_MS).value ?? []
  const mayImport = mayRun('image import')
  const field = FIELDS[source].source
  const choose = (name: string): void =>
    edit((before) => ({ ...before, values: { ...before.values, [field]: name } }))
  const sourceOf = ({ container, name }: (typeof images)[number]): Source => {
    if (container !== undefined) return 'container'
    return name.endsWith('.iso') ? 'iso' : 'image'
  }
  const listed = setup().catalog.map((name) => ({
    name,
    title: capitalised(name.replace(':', ' ').replace('linux', 'Linux')),
    text: images.some((image) => image.cloud?.name === name || image.name === name.replace(':', '-'))
      ? `at ${mesh().site}`
      : 'will be downloaded',
  }))
  const stored = images
    .filter((image) => sourceOf(image) === source && !image.name.includes('~'))
    .slice(0, TILES_MAX)
    .map(({ bytes, name }) => ({ name, title: name, text: size(bytes) }))
  return (
    <>
      <Segments
        label="Kind of source"
        options={mayImport ? SOURCES : (STORED_SOURCES as typeof SOURCES)}
        value={source}
        onChange={(next) =>
          edit((before) => ({ ...before, source: next, values: { ...before.values, image: '' } }))
        }
      />
      {source === 'iso' && mayImport && <Upload onDone={choose} />}
      <div class="picks">
        {(source === 'catalog' ? listed : stored).map(({ name, text, title }) => (
          <Pick
            key={name}
            group="source"
            title={title}
            isChosen={values[field] === name}
            onChange={() => choose(name)}
          >
            {text}
          </Pick>
        ))}
      </div>
      {source === 'catalog' ? (
        form.refusal?.field === field && <Refused refusal={form.refusal} />
      ) : (
        <Fields {...form} names={`${field}:1`} />
      )}
    </>
  )
}

export function ProtectionPicks({ draft, edit }: Editing) {
  const { hasPoints = false, hasStandby = false, repository } = draft
  const places = useRead('backup.places', mayAsk('backup.places') && {}, SELDOM_MS).value?.places ?? []
  const [site = mesh().site] = textsOf(draft.values['site'])
  // The largest site is the first suggestion for a replica.
  const others = mesh()
    .sites.filter((each) => each.name !== site && mayAdvise(each, site))
    .toSorted((a, b) => b.memoryMiB - a.memoryMiB)
    .map(({ name }) => name)
  const replica = others.find((name) => name === draft.replica)
  const hasSecondHost = hostsAt(site).filter(({ witness }) => !witness).length > 1
  const set = (change: Partial<Draft>): void => edit((before) => ({ ...before, ...change }))
  const select = (label: string, key: 'replica' | 'repository', options: readonly string[]) =>
    options.includes(draft[key] ?? '') && (
      <label class="field">
        {label}
        <select
          class="input"
          name={key}
          value={draft[key]}
          onInput={({ currentTarget }) => set({ [key]: currentTarget.value })}
        >
          {options.map((option) => (
            <option key={option}>{option}</option>
          ))}
        </select>
      </label>
    )
  return (
    <>
      <div class="picks pairs">
        <Pick title="Hourly points" isChosen={hasPoints} onChange={() => set({ hasPoints: !hasPoints })}>
          undo a mistake
        </Pick>
        <Pick
          title="Standby"
          isChosen={hasStandby}
          isDisabled={!hasSecondHost && !hasStandby}
          onChange={() => set({ hasStandby: !hasStandby })}
        >
          {hasSecondHost ? 'lose no data with its host' : 'needs a second host at the site'}
        </Pick>
        <Pick
          title="Replica"
          isChosen={replica !== undefined}
          isDisabled={others.length === 0}
          onChange={() => set({ replica: replica ? undefined : others[0] })}
        >
          {others.length > 0 ? 'survive the loss of its site' : 'needs another trusted site'}
        </Pick>
        <Pick
          title="Nightly backup"
          isChosen={repository !== undefined}
          isDisabled={places.length === 0}
          onChange={() => set({ repository: repository ? undefined : places[0] })}
        >
          {places.length > 0 ? 'keep a copy outside the mesh' : 'needs a repository; see Backups'}
        </Pick>
      </div>
      <div class="fields">
        {select('Replica at', 'replica', others)}
        {select('Backups to', 'repository', places)}
      </div>
    </>
  )
}
