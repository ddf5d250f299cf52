/** The backup repositories of the console's peer, with the VMs that each has. A deleted VM is restored from here. */
import { many, size } from '../../../base/phrases.ts'
import { ActionButton } from '../parts/actions.tsx'
import { ShellLines } from '../parts/command.tsx'
import { ageOf, Card, Heading, Loaded, Notice } from '../parts/layout.tsx'
import { siteBackupOffer } from '../parts/offers.tsx'
import { Table } from '../parts/table.tsx'
import { backupOwners, type Repository, useRepositories } from '../state/backups.ts'
import { mayAsk, mesh, placeOf } from '../state/mesh.ts'
import { href } from '../state/route.ts'

export function BackupsPage() {
  const reading = useRepositories()
  return (
    <>
      <Heading title="Backups" above={`The repositories that ${mesh().peer} uses`} />
      {mayAsk('backup.list') ? (
        <>
          <Loaded reading={reading}>
            {(all) => all.map((repository) => <RepositoryCard key={repository.place} {...repository} />)}
          </Loaded>
          <Card title="Add a repository">
            <div class="pad stack">
              <FirstBackup vm="VM" />
            </div>
          </Card>
        </>
      ) : (
        <Notice tone="soft">Only an operator of the whole mesh may read backup repositories.</Notice>
      )}
    </>
  )
}

export const FirstBackup = ({ vm }: { vm: string }) => (
  <>
    <p class="soft">
      Back up the whole site into a new folder from here. For a new bucket, or a repository of one VM, make
      the first backup in a terminal. Afterwards you can choose that repository here.
    </p>
    <div>
      <ActionButton {...siteBackupOffer(mesh().sites.find(({ self }) => self)?.name ?? '')} />
    </div>
    <ShellLines lines={[['godwit', 'vm', 'backup', vm, '--to', '/mnt/nas/godwit']]} />
  </>
)

function RepositoryCard({ backups, error, isReplaced, place, unreadable }: Repository) {
  const existing = new Map(mesh().vms.map((vm) => [vm.id, placeOf(vm)]))
  const names = new Set(existing.values())
  const rows = [...Map.groupBy(backups, backupOwners())].flatMap(([owner, all]) =>
    all.slice(-1).map((newest) => ({
      ...newest,
      owner,
      count: all.length,
      subject: existing.get(owner) ?? [newest.site, newest.name].filter(Boolean).join('/'),
    })),
  )
  return (
    <Card
      title={place}
      aside={
        <>
          {error === undefined && (
            <ActionButton
              label="Verify"
              subject={place}
              command="backup verify"
              values={{ place }}
              keepsOutput
            />
          )}
          <ActionButton
            label="Disconnect"
            subject={place}
            command="backup disconnect"
            values={{ place }}
            about={`The repository leaves this page. No backup is deleted, and ${mesh().peer} keeps the key. The repository returns when you use it in a terminal.`}
          />
        </>
      }
    >
      {unreadable.length > 0 && (
        <Notice tone="bad">
          {many(unreadable.length, 'backup is', 'backups are')}{' '}
          {isReplaced ? 'encrypted with a later key, which this peer lacks.' : 'damaged.'}
        </Notice>
      )}
      {error !== undefined ? (
        <Notice tone="warn">This repository cannot be read now: {error}</Notice>
      ) : (
        <Table
          rows={rows}
          keyOf={({ owner }) => owner}
          empty="This repository has no backup."
          columns={[
            {
              title: 'VM',
              sortBy: ({ subject }) => subject,
              cell: ({ owner, subject }) =>
                existing.has(owner) ? (
                  <a href={href('vm', owner, 'protection')}>
                    <b>{subject}</b>
                  </a>
                ) : (
                  <>
                    <b>{subject}</b>{' '}
                    <small>
                      {names.has(subject) ? 'an earlier VM of this name' : 'not listed in the mesh'}
                    </small>
                  </>
                ),
            },
            { title: 'Newest', sortBy: ({ at }) => at, cell: ({ at }) => `${ageOf(at)} old` },
            { title: 'Backups', kind: 'wide', cell: ({ count }) => count },
            { title: 'Disks', kind: 'wide', cell: ({ bytes }) => size(bytes) },
            { title: 'Added by the newest', kind: 'wide', cell: ({ addedBytes }) => size(addedBytes) },
            {
              title: 'Actions',
              kind: 'controls',
              cell: ({ owner, subject, vm }) => (
                <>
                  <ActionButton
                    label="Test"
                    subject={subject}
                    command="backup drill"
                    values={{ place, vm }}
                    about="A temporary VM starts from the newest backup, without a network, and is deleted after the test."
                    fields="check"
                    keepsOutput
                  />
                  <ActionButton
                    label="Restore"
                    subject={subject}
                    command="backup restore"
                    values={{ place, vm }}
                    fields="at as"
                    about={
                      existing.has(owner)
                        ? 'The VM goes back to its newest backup, or to the time that you give. Its present state is kept as a snapshot.'
                        : 'The VM is created again from its newest backup, or from the time that you give, and starts with its old name and MAC addresses.'
                    }
                    isDangerous
                  />
                </>
              ),
            },
          ]}
        />
      )}
    </Card>
  )
}
