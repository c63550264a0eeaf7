/**
 * The page of one entry: its facts, values, attempts, timeline and log, and the actions that its status allows.
 */
import type { JSX } from 'preact'
import type { ActionPage } from '../../work/action-log.ts'
import type { WorkDetail, WorkKind, WorkLogLine } from '../../work/types.ts'
import { apiUrl } from '../data/view.ts'
import { EntryForms } from '../forms/buttons.tsx'
import { route, workHref } from '../frame/route.ts'
import { Copy, jsonText } from '../parts/copy.tsx'
import { Icon } from '../parts/icon.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { When } from '../parts/when.tsx'
import { Activity, Difference, Streams } from '../runs/run-parts.tsx'
import { Actions, toTarget } from './actions.tsx'
import { kinds } from './kinds.ts'
import { Obstacles } from './obstacles.tsx'
import { Attempts, EntryStatus, Facts, Failure, Value } from './parts.tsx'
import { brokerPollMs, namesByKind, toQueryString, useWork } from './requests.ts'
import { Timeline } from './timeline.tsx'

export function EntryPage(props: {
  readonly kind: WorkKind
  readonly name: string
  readonly id: string
}): JSX.Element {
  const { kind, name, id } = props
  const { page, title, one } = kinds[kind]
  const revision = route.value.query.get('revision') ?? undefined
  const isListed = namesByKind.value[kind]?.output?.names.some((item) => item.name === name)
  const isOnBroker = namesByKind.value[kind]?.output?.isBroker === true && !isListed
  const { output: detail, error } = useWork<WorkDetail | null>(
    'show',
    { kind, name, id, revision },
    isOnBroker ? brokerPollMs : undefined,
  )
  const list = workHref({ kind, name })
  const input = detail?.values.find(({ label }) => label === 'Input')?.value
  const say = detail && (
    <>
      <EntryStatus entry={detail} />{' '}
      {detail.activity ? (
        <Activity of={detail.activity} after={detail.status} />
      ) : (
        detail.summary && `· ${detail.summary}`
      )}
    </>
  )
  return (
    <>
      <Head up={[page, title]} within={[list, name]} title={id} say={say ?? undefined}>
        {detail && (
          <div class="row">
            <EntryForms detail={detail} />
            <Actions
              kind={kind}
              name={name}
              target={toTarget([detail])}
              what={`${one} ${id}`}
              actions={detail.actions}
              signals={detail.signals}
              step={detail.parkedStep}
              input={input && 'json' in input ? jsonText(input.json) : undefined}
              done={(action, { applied }) =>
                action === 'discard' && applied > 0 && location.replace(list)
              }
            />
          </div>
        )}
      </Head>
      <Failure error={error} />
      {detail === undefined && error === undefined && <p class="q">Loading …</p>}
      {detail === null && (
        <section class="panel">
          <Absent {...props} isOnBroker={isOnBroker} />
        </section>
      )}
      {detail?.status === 'waiting' && <Obstacles kind={kind} name={name} isOfEntry />}
      {detail && <EntryPanels detail={detail} />}
    </>
  )
}

/** A message leaves no record, so only the action log can tell what became of it. */
function Absent(props: {
  readonly kind: WorkKind
  readonly name: string
  readonly id: string
  readonly isOnBroker: boolean
}): JSX.Element {
  const { kind, name, id, isOnBroker } = props
  const isMessage = kind === 'message' || kind === 'outbox'
  const { output } = useWork<ActionPage>('actions', { limit: 200 }, 60_000)
  const last = output?.actions.find(
    (action) =>
      action.kind === kind && action.name === name && action.applied && action.ids?.includes(id),
  )
  const title = `The store has no such ${kinds[kind].one}`
  const by = last && (
    <>
      <When atMs={last.atMs} /> by {last.user ?? 'an operator'}
    </>
  )
  if (last?.action === 'discard')
    return <EmptyState title={title}>It was discarded at {by}.</EmptyState>
  if (!isMessage)
    return (
      <EmptyState title={title}>
        It may have been discarded, or deleted at the end of its retention.
      </EmptyState>
    )
  if (last?.action !== 'retry')
    return (
      <EmptyState title={title}>
        It is stored only until it is delivered, cancelled or discarded.
      </EmptyState>
    )
  return (
    <EmptyState title={isOnBroker ? 'It is no longer a dead letter' : 'Delivered'}>
      It was retried at {by}
      {isOnBroker ? '' : ', and has been handled since'}.
    </EmptyState>
  )
}

function EntryPanels({ detail }: { readonly detail: WorkDetail }): JSX.Element {
  const { id, notes = [], facts, values, attemptList = [], timeline, logs = [] } = detail
  return (
    <>
      {notes.map((note) => (
        <div key={note} class="note warn prose">
          <Icon name="warn" />
          <div>{note}</div>
        </div>
      ))}
      {detail.difference && (
        <Difference
          of={detail.difference}
          checkAtMs={detail.dueAtMs}
          isCancelled={detail.flags?.includes('cancel-requested') === true}
        />
      )}
      <div class="c8 stack work">
        {timeline && <Timeline steps={timeline} of={detail} />}
        {detail.streams && <Streams of={detail.streams} />}
        {attemptList.length > 0 && (
          <Panel id="attempts" title={kinds[detail.kind].attempts ?? 'Attempts'}>
            <Attempts list={attemptList} />
          </Panel>
        )}
        {values.map(({ label, value }, at) => (
          <Panel
            key={label}
            id={`value-${at}`}
            title={label}
            aside={'json' in value && <Copy what="JSON" text={jsonText(value.json)} />}
          >
            <Value value={value} />
          </Panel>
        ))}
        {logs.length > 0 && <Log lines={logs} />}
      </div>
      <Panel id="facts" title="Details" size="c4 work" aside={<Copy what="id" text={id} />}>
        <Facts facts={facts} />
        <p class="more">
          <a
            href={apiUrl(
              'work/show',
              toQueryString({
                kind: detail.kind,
                name: detail.name,
                id,
                revision: detail.revision,
              }),
            )}
            download={`${id}.json`}
          >
            Download as JSON
          </a>
        </p>
      </Panel>
    </>
  )
}

function Log({ lines }: { readonly lines: readonly WorkLogLine[] }): JSX.Element {
  const all = lines.map(({ atMs, text }) => `${atMs ? new Date(atMs).toJSON() : ''} ${text}`)
  return (
    <Panel id="log" title="Log" aside={<Copy what="log" text={all.join('\n')} />}>
      <ol class="json log">
        {lines.map(({ atMs, attempt, text }, at) => (
          <li key={at}>
            <span class="q">
              <When atMs={atMs} /> {attempt !== undefined && `#${attempt}`}
            </span>
            <span>{text}</span>
          </li>
        ))}
      </ol>
    </Panel>
  )
}
