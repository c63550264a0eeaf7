/**
 * The entry point of the console's single-page application.
 */

import { type JSX, render } from 'preact'
import { CachePage, Caches } from './caches/caches.tsx'
import { Compute } from './compute/compute.tsx'
import { type ConsoleView, connection, openSession, session, view } from './data/view.ts'
import { OpenForm } from './forms/buttons.tsx'
import { Find, isFindOpen } from './frame/find.tsx'
import { Frame } from './frame/frame.tsx'
import { listenToKeys } from './frame/keyboard.ts'
import { Login } from './frame/login.tsx'
import { type NavItem, route, workHref } from './frame/route.ts'
import { restoreTheme } from './frame/theme.ts'
import { Locks } from './locks/locks.tsx'
import { Logs } from './logs/logs.tsx'
import { Overview } from './overview/overview.tsx'
import { Dialogs } from './parts/dialog.tsx'
import { ProcessPage } from './processes/process.tsx'
import { Processes } from './processes/processes.tsx'
import { QueuePage } from './queues/queue.tsx'
import { Queues } from './queues/queues.tsx'
import { KeyHistory } from './read-models/key-history.tsx'
import { ReadModels } from './read-models/read-models.tsx'
import { Releases } from './releases/releases.tsx'
import { Routes } from './routes/routes.tsx'
import { Rules } from './rules/rules.tsx'
import { usePolledRules } from './rules/stored-rules.ts'
import { ServicePage } from './services/service.tsx'
import { Services } from './services/services.tsx'
import { ConfigurationPage } from './settings/configurations.tsx'
import { Settings } from './settings/settings.tsx'
import { Shards } from './shards/shards.tsx'
import { TracePage } from './traces/trace.tsx'
import { Traces } from './traces/traces.tsx'
import { TransactionPage, Transactions } from './transactions/transactions.tsx'
import { ActionDialogs } from './work/action-dialogs.tsx'
import { ActionLog } from './work/action-log.tsx'
import { EntryPage } from './work/detail.tsx'
import { KindPage, NamePage } from './work/names.tsx'
import { useAllNames } from './work/requests.ts'
import { Workers } from './workers/workers.tsx'

type Page = (props: { readonly view: ConsoleView }) => JSX.Element
type ObjectPage = (props: { readonly view: ConsoleView; readonly id: string }) => JSX.Element

const pages: Readonly<Record<NavItem['page'], readonly [Page, ObjectPage?]>> = {
  overview: [Overview],
  jobs: [() => <KindPage kind="job" />],
  workflows: [() => <KindPage kind="workflow" />],
  schedules: [() => <KindPage kind="schedule" />],
  workers: [Workers],
  webhooks: [() => <KindPage kind="webhook" />],
  'half-messages': [() => <KindPage kind="half-message" />],
  branches: [() => <KindPage kind="branch" />],
  outboxes: [() => <KindPage kind="outbox" />],
  actions: [ActionLog],
  services: [Services, ServicePage],
  routes: [Routes],
  rules: [Rules],
  settings: [Settings, ConfigurationPage],
  logs: [Logs, Logs],
  queues: [Queues, QueuePage],
  transactions: [Transactions, TransactionPage],
  locks: [Locks],
  caches: [Caches, CachePage],
  'read-models': [ReadModels, KeyHistory],
  shards: [Shards],
  compute: [Compute],
  traces: [Traces, TracePage],
  releases: [Releases],
  processes: [Processes, ProcessPage],
}

function Console(): JSX.Element {
  useAllNames(session.value?.readsStore === true, route.value.page === 'overview' ? 5_000 : 15_000)
  usePolledRules(session.value?.readsStore === true, route.value.page)
  if (connection.value === 'locked') return <Login />
  return (
    <>
      <Frame>{view.value ? <CurrentPage view={view.value} /> : <p class="q">Opening …</p>}</Frame>
      <Dialogs />
      <ActionDialogs />
      <OpenForm />
      {isFindOpen.value && <Find />}
    </>
  )
}

function CurrentPage({ view: now }: { readonly view: ConsoleView }): JSX.Element {
  const { page, id, work } = route.value
  const [List, Detail] = pages[page]
  document.title = `${page === 'overview' ? '' : `${work?.id ?? work?.name ?? id ?? page} · `}${now.name} · Holdfast`
  if (work !== undefined) {
    const key = workHref(work)
    if (work.kind === 'message' && work.id === undefined)
      return <QueuePage key={key} view={now} id={work.name} />
    return work.id === undefined ? (
      <NamePage key={key} {...work} />
    ) : (
      <EntryPage key={key} {...work} id={work.id} />
    )
  }
  return id === undefined || Detail === undefined ? (
    <List key={page} view={now} />
  ) : (
    <Detail key={id} view={now} id={id} />
  )
}

/** Reads `#token=…` from the URL, and removes it from the browser's history. */
function takeUrlToken(): string | undefined {
  const [, token] = /^#token=(.+)$/.exec(location.hash) ?? []
  if (token !== undefined) history.replaceState(null, '', location.pathname)
  return token
}

restoreTheme()
listenToKeys()
void openSession(takeUrlToken())
render(<Console />, document.body)
