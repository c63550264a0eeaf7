/**
 * The routes under `work/`. Roles for stored work are enforced only here: a viewer cannot act, and sees no bodies, inputs,
 * results or logs. The response is `{ output }` or `{ error }`.
 */

import { HoldfastError } from '../../../../core/errors/errors.ts'
import { commandFailure } from '../../../../core/observability/publications.ts'
import { requireInteger, requireText } from '../../../../core/options/arguments.ts'
import type { FormRequest } from '../../work/forms/types.ts'
import type { HistoryQuery } from '../../work/history.ts'
import type { Eviction } from '../../work/locks/types.ts'
import type { SetRuleRequest, UnsetRuleRequest } from '../../work/rules/types.ts'
import type { ActRequest, StoredWork } from '../../work/stored-work.ts'
import type { WorkKind, WorkQuery } from '../../work/types.ts'
import type { Session } from '../view.ts'
import { actionForViewer, detailForViewer, entryForViewer } from './viewer-fields.ts'

export interface WorkRequest {
  /** The method and route, such as `GET work/list`. */
  readonly what: string
  readonly query: URLSearchParams
  body(): Promise<unknown>
}

type Route = (work: StoredWork, request: WorkRequest, session: Session) => Promise<unknown>

const pageSize = 50
const statusByCode: Readonly<Record<string, number>> = { forbidden: 403, 'invalid-argument': 400 }

const routes: Readonly<Record<string, Route>> = {
  'GET work/kinds': async (work) => work.kinds,
  'GET work/names': (work, { query }) => work.names(kindOf(query)),
  'GET work/workers': (work, { query }) => work.workers(query.get('name') ?? undefined),
  'GET work/history': (work, { query }) =>
    work.history(kindOf(query), {
      name: query.get('name') ?? undefined,
      period: (query.get('period') ?? 'hour') as HistoryQuery['period'],
    }),
  async 'GET work/list'(work, { query }, { access }) {
    const listQuery = parseListQuery(query, access === 'act')
    const page = await work.list(kindOf(query), query.get('name') ?? '', listQuery)
    return access === 'act' ? page : { ...page, entries: page.entries.map(entryForViewer) }
  },
  async 'GET work/find'(work, { query }, { access }) {
    const found = await work.find(query.get('id') ?? '')
    return access === 'act' ? found : { ...found, entries: found.entries.map(entryForViewer) }
  },
  async 'GET work/show'(work, { query }, { access }) {
    const revision = query.get('revision') || undefined
    const detail = await work.show(
      kindOf(query),
      query.get('name') ?? '',
      query.get('id') ?? '',
      revision,
    )
    return detail === undefined || access === 'act' ? detail : detailForViewer(detail)
  },
  async 'GET work/actions'(work, { query }, { access }) {
    const after = query.get('after') || undefined
    const limit = parseNumber(query, 'limit') ?? pageSize
    if (after !== undefined) requireText('after', after, 200)
    requireInteger('limit', limit, 1, 1_000)
    const page = await work.log.list({ after, limit })
    return access === 'act' ? page : { ...page, actions: page.actions.map(actionForViewer) }
  },
  'GET work/locks': (work, { query }) =>
    work.locks.list({
      text: query.get('text') ?? undefined,
      withInternal: query.has('internal'),
      limit: parseNumber(query, 'limit') ?? pageSize,
    }),
  'GET work/rules': (work) => work.rules.list(),
  'GET work/rule-history': (work) => work.rules.history(),
  'POST work/set-rule': operatorRoute<SetRuleRequest>((work, body, user) =>
    work.rules.set(body, user),
  ),
  'POST work/unset-rule': operatorRoute<UnsetRuleRequest>((work, body, user) =>
    work.rules.unset(body, user),
  ),
  'POST work/evict': operatorRoute<Eviction>((work, body, user) => work.locks.evict(body, user)),
  'POST work/act': operatorRoute<ActRequest>((work, body, user) => work.act(body, user)),
  'POST work/form': operatorRoute<FormRequest>((work, body) => work.form(body)),
  'POST work/submit': operatorRoute<FormRequest>((work, body, user) => work.submit(body, user)),
}

function operatorRoute<Body>(
  run: (work: StoredWork, body: Body, user: string | undefined) => Promise<unknown>,
): Route {
  return async (work, { body }, { access, user }) => {
    if (access !== 'act')
      throw new HoldfastError('forbidden', 'invalid', 'this action requires act access')
    return run(work, (await body()) as Body, user)
  }
}

/** @returns `undefined` if there is no such route. */
export async function handleWorkRequest(
  work: StoredWork,
  request: WorkRequest,
  session: Session,
): Promise<{ readonly body: unknown; readonly status: number } | undefined> {
  const route = routes[request.what]
  if (route === undefined) return undefined
  try {
    return { body: { output: (await route(work, request, session)) ?? null }, status: 200 }
  } catch (error) {
    const body = commandFailure(error)
    return { body, status: statusByCode[body.error.code] ?? 503 }
  }
}

function parseListQuery(query: URLSearchParams, isOperator: boolean): WorkQuery {
  const param = (name: string): string | undefined => query.get(name) || undefined
  if (param('input') !== undefined && !isOperator)
    throw new HoldfastError('forbidden', 'invalid', 'only operators can search in inputs')
  const tags = [...query]
    .filter(([name]) => name.startsWith('tag.'))
    .map(([name, value]) => [name.slice('tag.'.length), value])
  return {
    status: query.get('status') ?? '',
    fromMs: parseNumber(query, 'fromMs'),
    toMs: parseNumber(query, 'toMs'),
    text: param('text'),
    tags: tags.length === 0 ? undefined : Object.fromEntries(tags),
    group: param('group'),
    input: param('input'),
    error: param('error'),
    tally: param('tally') as WorkQuery['tally'],
    hasPreviews: isOperator,
    hasDigests: query.has('digests') || undefined,
    after: param('after'),
    limit: parseNumber(query, 'limit') ?? pageSize,
  }
}

const kindOf = (query: URLSearchParams) => query.get('kind') as WorkKind

function parseNumber(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name)
  return text ? Number(text) : undefined
}
