/**
 * The members of a Raft cluster: who leads, in which term, and how far behind the others are.
 */

import type { JSX } from 'preact'
import { hrefOf } from '../frame/route.ts'
import { TableHead } from '../parts/column-table.tsx'
import { type IconName, State, type Tone } from '../parts/icon.tsx'
import { Panel } from '../parts/panel.tsx'
import { byteParts, formatCount, pluralize, Quantity } from '../parts/quantity.tsx'
import type { Cluster, Member } from './lock-list.ts'

export function ClusterPanel({ cluster }: { readonly cluster: Cluster }): JSX.Element {
  const { leader, term, members, spare } = cluster
  return (
    <Panel
      id="cluster"
      title="Cluster"
      aside={`${leader === undefined ? 'nobody' : leader} leads, term ${term}`}
    >
      <table aria-labelledby="cluster" data-leader={leader ?? ''} data-term={term}>
        <TableHead
          headings={['member', 'role', ['behind', 'num'], ['agreed', 'num w'], ['log', 'num w']]}
        />
        <tbody>
          {members.map((member) => (
            <Row key={member.id} member={member} />
          ))}
        </tbody>
      </table>
      <p class="more">{describeTolerance(spare)}</p>
    </Panel>
  )
}

function describeTolerance(spare: number): string {
  if (spare < 0) return 'There is no majority: locks are refused until one more member is back.'
  if (spare === 0)
    return 'It can lose no member. With one lost, locks are refused until it is back.'
  return `It can lose ${pluralize(spare, 'member')}. With one more lost, locks are refused until one is back.`
}

const roleIcons: Readonly<Record<string, readonly [IconName, Tone]>> = {
  leader: ['lead', 'acc'],
  follower: ['ok', ''],
  learner: ['ok', ''],
  silent: ['warn', 'warn'],
}

function Row({ member }: { readonly member: Member }): JSX.Element {
  const { id, role, behind, commit, logBytes } = member
  const [icon, tone] = roleIcons[role] ?? ['wait', '']
  const unknown = <span class="q">–</span>
  return (
    <tr
      class={role === 'silent' ? 'hot' : ''}
      data-member={id}
      data-role={role}
      data-behind={behind}
    >
      <th scope="row">
        <a href={hrefOf('processes', id)}>{id}</a>
      </th>
      <td>
        <State icon={icon} tone={tone}>
          {role}
        </State>
      </td>
      <td class="num">
        {behind === undefined ? unknown : <Quantity of={[formatCount(behind), 'entries']} />}
      </td>
      <td class="num w">{commit === undefined ? unknown : formatCount(commit)}</td>
      <td class="num w">
        {logBytes === undefined ? unknown : <Quantity of={byteParts(logBytes)} />}
      </td>
    </tr>
  )
}
