/** The form for a new VM or container. A dry run checks the form while it is filled in. */
import { Plus } from 'lucide-preact'
import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { Answer } from '../../../rpc/operations.ts'
import { type Draft, FIELDS, ordersFor, type Source } from '../../model/creation.ts'
import { namesIn, type Order, textsOf } from '../../model/orders.ts'
import { type Checked, readCheck } from '../../model/refusals.ts'
import { OrderLines, Progress } from '../parts/command.tsx'
import { Notes } from '../parts/dialog.tsx'
import { Fields, type FormProps, Refused } from '../parts/fields.tsx'
import { Card, Heading, Notice, Remark } from '../parts/layout.tsx'
import { NicPicks } from '../parts/nic-picks.tsx'
import { mayRun, mesh, setup } from '../state/mesh.ts'
import { href } from '../state/route.ts'
import { type Run, startTask, useDryRun } from '../state/runs.ts'
import { ProtectionPicks, SourcePicks } from './create-picks.tsx'

const FOURTH_STEPS: Readonly<Record<Source, readonly [title: string, text: string]>> = {
  catalog: ['Login', 'Without a key the VM gets a random password, which its page shows.'],
  image: ['Login', 'The key works only if the image has cloud-init.'],
  iso: ['System', 'You choose the login in the installer, on the console of the VM.'],
  container: ['Variables', ''],
}

export const CreateButton = () =>
  mayRun('vm create') ? (
    <a class="button main" href={href('create')}>
      <Plus />
      Create
    </a>
  ) : null

export const CreatePage = () => (
  <>
    <Heading title="Create a VM or container" above={<a href={href('vms')}>VMs</a>} />
    {mayRun('vm create') ? <CreateForm /> : <Notice tone="soft">A viewer cannot create VMs.</Notice>}
  </>
)

function firstDraft(): Draft {
  const { project, site = mesh().site } = setup().rights
  const mayImport = mayRun('image import')
  return {
    source: mayImport ? 'catalog' : 'image',
    values: {
      image: mayImport ? setup().catalog[0] : '',
      site,
      project,
      cpus: '1',
      memory: '1GiB',
      disk: '20GiB',
      nic: 'user',
    },
  }
}

function CreateForm() {
  const [draft, setDraft] = useState(firstDraft)
  const [run, setRun] = useState<Run>()
  const { source, values } = draft
  const fields = FIELDS[source]
  const [typed] = ordersFor(draft)
  const isComplete = [values['name'], values[fields.source]].every((value) => textsOf(value).length > 0)
  const dry = useDryRun(isComplete && typed, 'check')
  const checked = dry && readCheck<Answer<'vm.create'>>(dry, typed.values)
  // A name is unique only in its site, so all commands name the site that the dry run has chosen.
  const site = checked?.item && (checked.item.site ?? mesh().site)
  const placed = { ...draft, values: { ...values, site: site ?? values['site'] } }
  const orders = ordersFor(placed)
  const hasSite = textsOf(placed.values.site).some((name) => name !== 'auto')
  const edit = (change: (before: Draft) => Draft): void => {
    setDraft(change)
    setRun(undefined)
  }
  const form: FormProps = {
    command: orders[0].command,
    values,
    refusal: checked?.refusal,
    onChange: (next) => edit((before) => ({ ...before, values: next })),
  }
  const [title, text] = FOURTH_STEPS[source]
  const exit = run?.state.value.exit
  return (
    <div class="two">
      <fieldset class="card steps" disabled={exit === null}>
        <Step title="Source">
          <SourcePicks draft={draft} edit={edit} form={form} />
        </Step>
        <Step title="Machine">
          <Fields {...form} names={`name site cpus memory ${fields.disk}`} isCompact />
        </Step>
        <Step title="Network">
          <NicPicks {...form} />
          <Fields {...form} names="nic:1 forward" isCompact />
        </Step>
        <Step title={title}>
          <Fields {...form} names={fields.inside} />
          {text && <small>{text}</small>}
        </Step>
        <Step title="Protection">
          <ProtectionPicks draft={placed} edit={edit} />
        </Step>
        <details class="section">
          <summary>
            <b>All options</b> <span class="soft">host, firmware, volumes, health checks, placement</span>
          </summary>
          <Fields {...form} names={fields.more} />
        </details>
      </fieldset>
      <div class="sticky">
        <Card title="What will happen">
          <div class="pad stack" role="status">
            {isComplete ? (
              <Outlook checked={checked} orders={orders} hiddenFields={namesIn(fields.more)} />
            ) : (
              <p class="soft">Choose a source, and give the VM a name.</p>
            )}
          </div>
          <div class="section stack">
            <OrderLines orders={orders} />
            {run && <Progress run={run} />}
            {run && <OpenButton {...placed} />}
            {exit !== null && exit !== 0 && (
              <button
                class="button main large"
                disabled={!isComplete || !hasSite}
                onClick={() => setRun(startTask(orders))}
              >
                {values['start'] === false ? 'Create' : 'Create and start'}
              </button>
            )}
          </div>
        </Card>
      </div>
    </div>
  )
}

const Step = (props: { title: string; children: ComponentChildren }) => (
  <div class="step">
    <h2>{props.title}</h2>
    <div class="stack">{props.children}</div>
  </div>
)

function Outlook(props: {
  checked: Checked<Answer<'vm.create'>> | undefined
  orders: readonly Order[]
  hiddenFields: readonly string[]
}) {
  if (props.checked === undefined) return <p class="soft">Checking…</p>
  const { item, notes, refusal } = props.checked
  if (refusal !== undefined) {
    const isAtField = refusal.field !== undefined && !props.hiddenFields.includes(refusal.field)
    return isAtField ? (
      <Remark tone="bad">The VM would be refused. The marked field says why.</Remark>
    ) : (
      <Refused refusal={refusal} />
    )
  }
  return (
    <>
      {item && (
        <p class="big">
          {item.name}, on {item.site ?? mesh().site}/{item.host}
        </p>
      )}
      <Remark tone="good">The host has room for it, and can give it this hardware.</Remark>
      <Notes notes={notes.filter((note) => !note.includes(' would be placed on '))} />
      {props.orders.length === 1 && (
        <Remark tone="warn">It gets only the default protection of its site, which may be none.</Remark>
      )}
    </>
  )
}

function OpenButton({ source, values }: Draft) {
  const [name] = textsOf(values['name'])
  const [site] = textsOf(values['site'])
  const vm = mesh().vms.find((each) => each.name === name && each.site === site)
  return vm ? (
    <a class="button main large" href={href('vm', vm.id, source === 'iso' ? 'screen' : '')}>
      Open {name}
    </a>
  ) : null
}
