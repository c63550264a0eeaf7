/** Random programs that need repairs. Names are unique, so the order of two calls can be read from the program. */
import type { Generator } from '../programs.ts'

export interface Site {
  /** `race` is a wait against a sleep. `added` is a step that only every second release has. */
  readonly kind: 'step' | 'added' | 'child' | 'sleep' | 'wait' | 'race'
  readonly name: string
  readonly ms: number
  readonly compensates: boolean
  readonly isPivot: boolean
  readonly isTransaction: boolean
  /** How its first executions end, in whichever run. */
  readonly failures: ('refuses' | 'throws')[]
  /** The calls that it follows. */
  readonly after: readonly string[]
  /** The children that contain it, the outermost first. */
  readonly parents: readonly string[]
  readonly body: Statement[]
}

export type Statement =
  | Site
  /** The branches of `finally` are its two blocks. */
  | { readonly kind: 'all' | 'allSettled' | 'finally'; readonly branches: Statement[][] }

export interface Program {
  /** What the run does before it continues as new with `body`. If it is empty, the run has one pass. */
  readonly firstPass: Statement[]
  readonly body: Statement[]
  readonly sites: ReadonlyMap<string, Site>
}

export function programOf(random: Generator): Program {
  const sites = new Map<string, Site>()
  const compensatedInFour = random.pick(0, 1, 3)

  function site(
    kind: Site['kind'],
    after: string[],
    parents: readonly string[],
    given: Partial<Site> = {},
  ): Site {
    const name = `${kind}${sites.size}`
    const isStep = kind === 'step'
    const made: Site = {
      kind,
      name,
      ms: isStep ? random.pick(0, 20, 50, 200, 1_200) : random.pick(40, 300, 900),
      compensates: (isStep || kind === 'child') && random.below(4) < compensatedInFour,
      isPivot: false,
      isTransaction: isStep && random.below(5) === 0,
      failures: isStep && random.below(4) === 0 ? [random.pick('refuses', 'throws')] : [],
      after: [...after],
      parents,
      body: [],
      ...given,
    }
    sites.set(name, made)
    after.push(name)
    if (kind === 'child') made.body.push(...block([], [...parents, name], 1))
    return made
  }

  function block(after: string[], parents: readonly string[], depth: number): Statement[] {
    return Array.from({ length: random.pick(1, 2, 2) }, (): Statement => {
      if (random.below(5) < depth) {
        const afters = [[...after], [...after]]
        const branches = afters.map((own) => block(own, parents, depth === 3 ? 1 : 0))
        after.push(...afters.flat())
        return { kind: random.pick('all', 'allSettled'), branches }
      }
      if (depth > 0 && random.below(4) === 0) {
        const branches = [block(after, parents, depth - 1), [site('step', after, parents)]]
        return { kind: 'finally', branches }
      }
      const others = [['child', 'child', 'sleep', 'wait', 'race'], ['step', 'step', 'child'], []][
        parents.length
      ] as Site['kind'][]
      return site(random.pick('step', 'step', 'step', 'step', ...others), after, parents)
    })
  }

  const after: string[] = []
  const firstPass = random.below(4) === 0 ? block(after, [], 3) : []
  const body: Statement[] = [
    site('step', after, [], { compensates: compensatedInFour > 0, failures: [] }),
  ]
  const pivotAt = random.below(3)
  for (const at of [0, 1]) {
    const failures = random.pick<Site['failures']>([], ['throws'], ['throws', 'refuses'])
    if (at === pivotAt)
      body.push(site('step', after, [], { isPivot: true, compensates: false, failures }))
    if (random.below(8) === 0) body.push(site('added', after, []))
    body.push(...block(after, [], 3))
  }
  return { firstPass, body, sites }
}

export const textOf = (body: readonly Statement[]): string =>
  body
    .map((one) => {
      if ('branches' in one) return `${one.kind}(${one.branches.map(textOf).join(' | ')})`
      const flags = (['compensates', 'isPivot', 'isTransaction'] as const).filter(
        (flag) => one[flag],
      )
      const detail = one.kind === 'child' ? `{ ${textOf(one.body)} }` : `${one.ms}ms`
      return [one.name, ...flags, ...one.failures, detail].join(' ')
    })
    .join('; ')
