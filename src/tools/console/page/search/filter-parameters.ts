/**
 * A filter as the parameters of an address or a request. Each tag is one of them: `tag.customer=c7`.
 */
import type { WorkFilter } from '../../work/types.ts'
import type { Parameters } from '../work/requests.ts'

export const tagParameter = (name: string): string => `tag.${name}`

export function toParameters({ tags = {}, ...others }: WorkFilter): Parameters {
  const pairs = Object.entries(tags).map(([name, value]) => [tagParameter(name), value])
  return { ...others, ...Object.fromEntries(pairs) }
}

export function parseConditions(
  query: URLSearchParams,
): Pick<WorkFilter, 'text' | 'tags' | 'group' | 'input' | 'error'> {
  const param = (name: string): string | undefined => query.get(name) || undefined
  const tags = [...query]
    .filter(([name, value]) => name.startsWith(tagParameter('')) && value !== '')
    .map(([name, value]) => [name.slice(tagParameter('').length), value])
  return {
    text: param('text'),
    tags: tags.length === 0 ? undefined : Object.fromEntries(tags),
    group: param('group'),
    input: param('input'),
    error: param('error'),
  }
}

/** Whether the filter has a condition without an index, so that entries are read one by one. */
export const needsSearch = ({ text, group, input, error }: WorkFilter): boolean =>
  (text ?? group ?? input ?? error) !== undefined

export const isNarrowed = (filter: WorkFilter): boolean =>
  needsSearch(filter) || (filter.tags ?? filter.fromMs ?? filter.toMs) !== undefined

/** Each condition but status and time: `tag customer=c7`. */
export function conditionTexts({ text, tags = {}, group, input, error }: WorkFilter): string[] {
  return [
    ...Object.entries(tags).map(([name, value]) => `tag ${name}=${value}`),
    group && `group ${group}`,
    input && `input contains “${input}”`,
    text && `id or error contains “${text}”`,
    error && `error “${error}”`,
  ].filter((condition) => condition !== undefined)
}
