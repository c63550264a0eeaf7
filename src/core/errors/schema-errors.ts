/**
 * Describes the error that a schema library throws in the application's own code. Its message quotes the value, and so can
 * the message of each issue, so only the paths and the schema's rules are shown.
 */

type Issue = Readonly<Record<string, unknown>>

/** Those of zod, valibot, arktype and `@standard-schema/utils`. */
const errorNames = /^(\$?ZodError|ValiError|TraversalError|SchemaError)$/
const issuesMax = 10

/** @returns `undefined` for any other error. @throws what a getter throws. */
export function schemaErrorMessage(error: object): string | undefined {
  const { name, issues, arkErrors } = error as Issue
  if (typeof name !== 'string' || !errorNames.test(name)) return undefined
  const list: unknown = issues ?? Object(arkErrors).issues
  if (!Array.isArray(list)) return undefined
  return Array.from(list).slice(0, issuesMax).map(describeIssue).join('; ')
}

function describeIssue(issue: Issue): string {
  const steps: unknown[] = Array.isArray(issue.path) ? issue.path : []
  const path = Array.from(steps, (step) => String(Object(step).key ?? step)).join('.')
  return path === '' ? describeRule(issue) : `${path}: ${describeRule(issue)}`
}

function describeRule(issue: Issue): string {
  const { kind, type, code, expected } = issue
  // The application's code writes the expectation of a predicate, and has the value.
  const isArktypeRule = 'actual' in issue && !/predicate|union|intersection/.test(String(code))
  const isFromSchema = kind === 'schema' || code === 'invalid_type' || isArktypeRule
  if (isFromSchema && typeof expected === 'string') return `expected ${expected}`
  const rule = code ?? type
  return typeof rule === 'string' ? `fails the rule ${rule}` : 'is not valid'
}
