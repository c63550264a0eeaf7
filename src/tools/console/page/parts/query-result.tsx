/**
 * Renders a command's loading state, error or output.
 */
import type { ComponentChildren } from 'preact'
import type { QueryState } from '../data/commands.ts'

export function QueryResult<Output>(props: {
  readonly answer: QueryState<Output>
  children(output: Output): ComponentChildren
}): ComponentChildren {
  const { output, error } = props.answer
  if (error !== undefined) return <p class="note bad">{error}</p>
  return output === undefined ? <p class="q">Asking …</p> : props.children(output)
}
