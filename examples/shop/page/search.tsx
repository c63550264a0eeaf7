/** The product search: while the customer types, in English or Chinese, with facets and sorting. */
import type { Found } from 'holdfast/data'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Facet, Listing, ProductQuery } from '../gateway/product-search.ts'
import { inChinese } from '../shared/catalog.ts'
import { money, Panel, useAction } from './parts.tsx'
import { ask } from './requests.ts'
import { buy } from './storefront.tsx'

type Results = Found<Listing>

const sorts = [
  ['relevance', 'Best match'],
  ['price-asc', 'Lowest price'],
  ['price-desc', 'Highest price'],
] as const

function toParameters(query: ProductQuery): string {
  const pairs = Object.entries(query).flatMap(([name, values = []]) =>
    [values].flat().map((one) => [name, one]),
  )
  return new URLSearchParams(pairs).toString()
}

/** The address keeps the search over a reload, but not its page: a cursor ends with its generation of the index. */
function queryInAddress(): ProductQuery {
  const parameters = new URLSearchParams(location.search)
  return {
    q: parameters.get('q') ?? undefined,
    sort: sorts.find(([sort]) => sort === parameters.get('sort'))?.[0],
    category: parameters.getAll('category'),
    scent: parameters.getAll('scent'),
  }
}

function useResults(query: ProductQuery) {
  const parameters = toParameters(query)
  const [answer, setAnswer] = useState<{ to?: string; found?: Results; error?: string }>({})
  const [attempt, setAttempt] = useState(0)
  useEffect(() => {
    // The response to an earlier keystroke can arrive after that to a later one.
    let isLatest = true
    ask<Results>(`search?${parameters}`).then(
      (found) => isLatest && setAnswer({ to: parameters, found }),
      ({ message }) => isLatest && setAnswer({ to: parameters, error: message }),
    )
    return () => {
      isLatest = false
    }
  }, [parameters, attempt])
  return { ...answer, isBusy: answer.to !== parameters, retry: () => setAttempt(attempt + 1) }
}

/** Reports its text, but not the pinyin that an input method shows until the customer picks the characters. */
function SearchBox({ first, change }: { readonly first: string; change(text: string): void }) {
  const box = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    // Chromium sends no `input` after the composition has ended.
    const input = box.current
    input?.addEventListener('compositionend', () => change(input.value))
  }, [])
  return (
    <input
      ref={box}
      type="search"
      aria-label="Search products"
      placeholder="jasmine candle, 茉莉蜡烛"
      maxLength={200}
      defaultValue={first}
      onInput={({ currentTarget, isComposing }) => isComposing || change(currentTarget.value)}
    />
  )
}

function Choices(props: {
  readonly facet: Facet
  readonly counts: Results['facets'][string] | undefined
  readonly chosen: readonly string[] | undefined
  choose(values: string[]): void
}) {
  const { facet, counts = {}, chosen = [], choose } = props
  // A chosen value stays when nothing has it, so that it can be cleared.
  const values = [...new Set([...Object.keys(counts), ...chosen])].sort()
  const toggle = (value: string) =>
    choose(chosen.includes(value) ? chosen.filter((one) => one !== value) : [...chosen, value])
  return (
    <fieldset class="row" aria-label={facet}>
      {values.map((value) => (
        <label key={value}>
          <input type="checkbox" checked={chosen.includes(value)} onChange={() => toggle(value)} />
          {value} <span lang="zh">{inChinese(value)}</span> ({counts[value] ?? 0})
        </label>
      ))}
    </fieldset>
  )
}

const marked = (parts: Results['hits'][number]['highlights'][string] = []) =>
  parts.map(({ text, isMatch }) => (isMatch ? <mark>{text}</mark> : text))

function Hits({ found: { hits, total, isRelaxed } }: { readonly found: Results }) {
  const { outcome, isBusy, run } = useAction()
  return (
    <>
      <output>{total === 1 ? '1 product' : `${total} products`}</output>
      {isRelaxed && <p role="note">Some of these match only a part of your search.</p>}
      <table aria-label="Products">
        <tbody>
          {hits.map(({ id, document, highlights }) => (
            <tr key={id}>
              <td>{marked(highlights.name)}</td>
              <td lang="zh">{marked(highlights.chineseName)}</td>
              <td>{money(document.priceCents)}</td>
              <td>
                {document.inStock === false ? (
                  'Sold out'
                ) : (
                  <button
                    type="button"
                    aria-label={`Buy ${document.name}`}
                    disabled={isBusy}
                    onClick={() => run(() => buy('u1', id))}
                  >
                    Buy
                  </button>
                )}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      <div class="purchase">{outcome}</div>
    </>
  )
}

export function Search() {
  const [query, setQuery] = useState(queryInAddress)
  const [first] = useState(query.q ?? '')
  useLayoutEffect(() => {
    const parameters = toParameters({ ...query, after: undefined })
    history.replaceState(null, '', parameters ? `?${parameters}` : location.pathname)
  }, [query])
  const { found, error, isBusy, retry } = useResults(query)
  const change = (changes: ProductQuery): void =>
    setQuery((before) => ({ ...before, after: undefined, ...changes }))
  const pageButton = (label: string, after: string | undefined) => (
    <button type="button" disabled={isBusy} onClick={() => change({ after })}>
      {label}
    </button>
  )
  return (
    <Panel title="Search" by={['search index', 'read-models']} isWide>
      <div class="row">
        <SearchBox first={first} change={(q) => change({ q })} />
        <select
          aria-label="Sort by"
          value={query.sort ?? 'relevance'}
          onChange={({ currentTarget }) =>
            change({ sort: currentTarget.value as ProductQuery['sort'] })
          }
        >
          {sorts.map(([sort, label]) => (
            <option key={sort} value={sort}>
              {label}
            </option>
          ))}
        </select>
        {query.after !== undefined && pageButton('First page', undefined)}
        {found?.next !== undefined && pageButton('Next page', found.next)}
      </div>
      <div class="listing" aria-busy={isBusy}>
        <div>
          {(['category', 'scent'] as const).map((facet) => (
            <Choices
              key={facet}
              facet={facet}
              counts={found?.facets[facet]}
              chosen={query[facet]}
              choose={(values) => change({ [facet]: values })}
            />
          ))}
        </div>
        <div>
          {found && <Hits found={found} />}
          {error !== undefined && (
            <p class="bad" role="alert">
              The search failed: {error}{' '}
              <button type="button" onClick={retry}>
                Try again
              </button>
            </p>
          )}
        </div>
      </div>
    </Panel>
  )
}
