/**
 * The text of one function of a released script. Released SQL never changes, so a successor that differs in a few words can be
 * derived from it.
 */
export function extractFunction(script: string, name: string): string {
  const pattern = `create or replace function ${name}\\([^$]*(\\$\\w+\\$)[^$]*\\1;`
  const [text] = new RegExp(pattern).exec(script) ?? []
  if (text === undefined) throw new Error(`the script has no function ${name}`)
  return `\n${text}\n`
}
