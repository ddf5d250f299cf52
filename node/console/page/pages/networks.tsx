/** The networks that span sites, and the page of one network with its members, rules and published ports. */
import { Plus } from 'lucide-preact'
import { printRule, trafficOf } from '../../../drivers/network/rule-text.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { ActionButton } from '../parts/actions.tsx'
import { Card, Heading, Loaded } from '../parts/layout.tsx'
import { Table } from '../parts/table.tsx'
import { mayAsk, mesh, meshWideMs, placeOf, setup } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'
import { go, href, route } from '../state/route.ts'

type Network = Answer<'network.show'>

export const NetworksPage = () => (route.value[1] ? <OneNetwork name={route.value[1]} /> : <AllNetworks />)

const AllNetworks = () => (
  <>
    <Heading title="Networks" above="A VM keeps its address on a network, wherever the VM runs.">
      <ActionButton
        label="Create a network"
        icon={Plus}
        isMain
        command="network create"
        values={{ project: setup().rights.project }}
        fields="name subnet default project"
      />
    </Heading>
    <Card title="All networks">
      <Loaded reading={useRead('network.list', {})}>
        {(networks) => (
          <Table
            rows={networks}
            keyOf={({ id }) => id}
            empty="There is no network yet. A VM on a bridge of its host needs none."
            columns={[
              {
                title: 'Name',
                // The members of a network are at all sites, so an operator of one site may not read its page.
                cell: ({ name }) =>
                  mayAsk('network.show') ? (
                    <a href={href('networks', name)}>
                      <b>{name}</b>
                    </a>
                  ) : (
                    <b>{name}</b>
                  ),
              },
              { title: 'Subnet', cell: ({ subnet }) => subnet },
              { title: 'Gateway', kind: 'wide', cell: ({ gateway }) => gateway },
              { title: 'Without a rule', cell: (network) => network.default },
            ]}
          />
        )}
      </Loaded>
    </Card>
  </>
)

function OneNetwork({ name }: { name: string }) {
  const reading = useRead('network.show', { name }, meshWideMs())
  return (
    <>
      <Heading
        title={name}
        above={<a href={href('networks')}>Networks</a>}
        beside={<span class="soft">{reading.value?.subnet}</span>}
      >
        <ActionButton
          label="Delete"
          subject={name}
          command="network delete"
          values={{ network: name }}
          isDangerous
          onDone={() => go('networks')}
        />
      </Heading>
      <Loaded reading={reading}>
        {(network) => (
          <>
            <Members {...network} />
            <Rules {...network} />
            <Ports {...network} />
          </>
        )}
      </Loaded>
    </>
  )
}

const Members = ({ vms }: Network) => (
  <Card title="Members">
    <Table
      rows={vms}
      keyOf={({ address }) => address}
      empty="No VM has a NIC on this network. Add one under Hardware, on the page of a VM."
      columns={[
        { title: 'VM', sortBy: placeOf, cell: (vm) => <a href={href('vm', vm.id)}>{placeOf(vm)}</a> },
        { title: 'Address', sortBy: ({ address }) => address, cell: ({ address }) => address },
        { title: 'State', cell: ({ state }) => state },
        { title: 'Tags', kind: 'wide', cell: ({ tags }) => tags.join(', ') },
      ]}
    />
  </Card>
)

const Rules = ({ default: otherwise, name: network, rules }: Network) => (
  <Card
    title="Rules"
    aside={
      <ActionButton
        label="Add a rule"
        icon={Plus}
        command="network rule add"
        values={{ network, action: 'allow' }}
        fields="action from to port protocol at"
      />
    }
  >
    <Table
      rows={rules}
      keyOf={({ number }) => number}
      empty="The network has no rule."
      columns={[
        { title: 'Rule', cell: ({ action, number }) => `${number}. ${action}` },
        { title: 'From', cell: ({ from }) => from },
        { title: 'To', cell: ({ to }) => to },
        { title: 'Traffic', cell: trafficOf },
        {
          title: 'Actions',
          kind: 'controls',
          cell: (rule) => (
            <ActionButton
              label="Remove"
              subject={`rule ${rule.number}`}
              command="network rule remove"
              values={{ network, number: String(rule.number), 'if-rule': printRule(rule) }}
              hasPreview
              isDangerous
            />
          ),
        },
      ]}
    />
    <p class="section soft">
      A connection that no rule matches is {otherwise === 'allow' ? 'allowed' : 'denied'}.
    </p>
  </Card>
)

const Ports = ({ entries, name: network, ports }: Network) => (
  <Card
    title="Published ports"
    aside={
      <ActionButton
        label="Publish a port"
        icon={Plus}
        command="network publish"
        values={{ network, host: `${mesh().site}/${mesh().peer}` }}
        fields="target port host"
      />
    }
  >
    <Table
      rows={ports.map((each) => ({ ...each, port: `${each.port}${each.protocol === 'udp' ? '/udp' : ''}` }))}
      keyOf={({ host, port }) => `${host}:${port}`}
      empty="No port of a host leads into this network."
      columns={[
        {
          title: 'Entry',
          cell: ({ host, port }) =>
            entries.some((each) => each.host === host && !each.reachable)
              ? `${host}:${port} (unreachable)`
              : `${host}:${port}`,
        },
        { title: 'Leads to', cell: ({ target, targetPort }) => `${target}:${targetPort}` },
        {
          title: 'Actions',
          kind: 'controls',
          cell: ({ host, port }) => (
            <ActionButton
              label="Unpublish"
              subject={port}
              command="network unpublish"
              values={{ network, port, host }}
              isDangerous
            />
          ),
        },
      ]}
    />
  </Card>
)
