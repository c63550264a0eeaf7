/**
 * The page of dynamic rules: each override beside the code's value, every target with its circuits, and the history.
 */

import type { JSX } from 'preact'
import type { RuleChange, RuleProcess, RuleTarget } from '../../../../features/rules/types.ts'
import { formatRuleValues } from '../../../../features/rules/value-text.ts'
import { visibleText } from '../../work/visible-text.ts'
import { mayAct } from '../data/view.ts'
import { FormButton } from '../forms/buttons.tsx'
import { toSentence } from '../forms/form.tsx'
import { useAddressText } from '../frame/address-state.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { notify, showDialog } from '../parts/dialog.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { pluralize } from '../parts/quantity.tsx'
import { matches, Search } from '../parts/rows.tsx'
import { formatRelative, When } from '../parts/when.tsx'
import { Failure } from '../work/parts.tsx'
import { useWork } from '../work/requests.ts'
import { changeRule, RuleForm } from './rule-form.tsx'
import { listOverrides, type Override } from './rule-list.ts'
import { storedRules } from './stored-rules.ts'

const circuitStyles = [
  ['open', 'bad', 'bad'],
  ['half-open', 'warn', 'warn'],
  ['closed', 'ok', ''],
] as const

const namesMax = 10

export function Rules(): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const { output, error } = storedRules.value
  const history = useWork<readonly RuleChange[]>('rule-history', {}, 5_000)
  const isShown = ({ target }: { readonly target: string }): boolean => matches(search, target)
  const targets = output?.filter(isShown)
  const changes = history.output?.filter(isShown) ?? []
  const failure = error ?? history.error
  return (
    <>
      <Head
        title="Rules"
        say="Override policies, limiters, jobs, upstreams and instance weights without a deploy."
      >
        <Search label="Target" text={search} change={setSearch} />
      </Head>
      <Failure
        error={failure && `The store cannot be read, so this may be out of date: ${failure}`}
      />
      {targets && <Overrides targets={targets} />}
      {targets && (
        <Panel id="targets" title="Targets" aside={pluralize(targets.length, 'target')}>
          {output?.length === 0 ? (
            <EmptyState title="No process has opted in">
              Call dynamicRules(node) in the processes that define policies, limiters, workers or
              upstreams.
            </EmptyState>
          ) : (
            <Targets targets={targets} />
          )}
        </Panel>
      )}
      {changes.length > 0 && <History changes={changes} />}
    </>
  )
}

/** Viewers get no column of actions. */
const ifOperator = <Row,>(column: Column<Row>): Column<Row>[] => (mayAct() ? [column] : [])

function Overrides({ targets }: { readonly targets: readonly RuleTarget[] }): JSX.Element {
  const rows = listOverrides(targets)
  return (
    <Panel id="overrides" title="Overrides" aside={pluralize(rows.length, 'override')}>
      {rows.length === 0 ? (
        <EmptyState title="Nothing is overridden">The values in the code apply.</EmptyState>
      ) : (
        <ColumnTable
          label="Overrides"
          rows={rows}
          keyOf={({ target, name }) => `${target} ${name}`}
          columns={[
            ['target', ({ target }) => visibleText(target), 'user-text'],
            [
              'override',
              ({ name, value }) => (
                <b>
                  {name}=<span class="unbroken">{value}</span>
                </b>
              ),
              'user-text',
            ],
            ['in code', ({ codeValues }) => codeValues.join(' or ') || '–', 'w'],
            ['set by', ({ by }) => visibleText(by), 'user-text w'],
            ['expires', ({ expiresAtMs }) => (expiresAtMs ? formatRelative(expiresAtMs) : 'never')],
            ...ifOperator<Override>([
              'actions',
              (override) => (
                <button type="button" class="small" onClick={() => void remove(override)}>
                  Remove …
                </button>
              ),
            ]),
          ]}
        />
      )}
    </Panel>
  )
}

async function remove({ target, name, value, setAtMs }: Override): Promise<void> {
  const subject = visibleText(`${name}=${value} of ${target}`)
  const say = 'All processes go back to what the code says within two seconds.'
  if (!(await showDialog({ title: `Remove the override ${subject}?`, say, verb: 'Remove' }))) return
  const seen = { [name]: setAtMs }
  const result = await changeRule<boolean>('unset-rule', { target, names: [name], seen })
  if (typeof result === 'string') notify(toSentence(result))
  else notify(`The override ${subject} ${result ? 'was removed' : 'was gone already'}.`)
}

function Targets({ targets }: { readonly targets: readonly RuleTarget[] }): JSX.Element {
  const inCode = ({ settings }: RuleTarget): string =>
    settings
      .filter(({ codeValues }) => codeValues.length > 0)
      .map(({ name, codeValues }) => `${name}=${codeValues.join('|')}`)
      .join(' ')
  return (
    <ColumnTable
      label="Targets"
      rows={targets}
      keyOf={({ target }) => target}
      columns={[
        ['target', ({ target }) => visibleText(target), 'user-text'],
        ['in code', inCode, 'user-text w'],
        ['state', ({ processes }) => <Processes processes={processes} />, 'user-text'],
        ...ifOperator<RuleTarget>([
          'actions',
          (row) =>
            row.processes.length > 0 && (
              <FormButton label="Override" form={<RuleForm {...row} />} isSmall />
            ),
        ]),
      ]}
    />
  )
}

function Processes({ processes }: { readonly processes: readonly RuleProcess[] }): JSX.Element {
  if (processes.length === 0) return <span class="q">no running process has it</span>
  const errors = [...new Set(processes.flatMap(({ errors }) => errors))]
  return (
    <>
      {processes.every(({ circuit }) => circuit === undefined) && (
        <span class="q">in {pluralize(processes.length, 'process', 'processes')}</span>
      )}
      {circuitStyles.map(([state, icon, tone]) => {
        const names = namesOf(processes.filter(({ circuit }) => circuit === state))
        return (
          names !== '' && (
            <div key={state}>
              <State icon={icon} tone={tone}>
                {state}
              </State>{' '}
              in {names}
            </div>
          )
        )
      })}
      {errors.map((error) => (
        <div key={error} class="bad">
          Not applied in {namesOf(processes.filter((each) => each.errors.includes(error)))}:{' '}
          {visibleText(error)}
        </div>
      ))}
    </>
  )
}

function namesOf(processes: readonly RuleProcess[]): string {
  const names = processes.slice(0, namesMax).map(({ process }) => visibleText(process))
  const more = processes.length - names.length
  return names.join(', ') + (more > 0 ? ` and ${more} more` : '')
}

function History({ changes }: { readonly changes: readonly RuleChange[] }): JSX.Element {
  return (
    <Panel id="history" title="History" aside="the last 50 changes">
      <ColumnTable
        label="History"
        rows={changes.map((change, index) => ({ ...change, index }))}
        keyOf={({ index }) => `${index}`}
        columns={[
          ['target', ({ target }) => visibleText(target), 'user-text'],
          ['change', ({ action, values }) => `${action} ${formatRuleValues(values)}`, 'user-text'],
          ['by', ({ by }) => visibleText(by), 'user-text'],
          ['time', ({ atMs }) => <When atMs={atMs} />, 'w'],
          ['until', ({ expiresAtMs }) => <When atMs={expiresAtMs} />, 'w'],
        ]}
      />
    </Panel>
  )
}
