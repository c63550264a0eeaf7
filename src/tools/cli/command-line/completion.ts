/**
 * Completion for bash, as a script made from the table of commands. It holds all names, so that pressing Tab
 * starts no process.
 */
import type { Command } from './command.ts'

export function completionScript(commands: readonly Command[]): string {
  const words = [...new Set(commands.map(({ name }) => name.split(' ')[0] ?? ''))]
  const groups = words.flatMap((word) => {
    const subcommands = commands.filter(({ name }) => name.startsWith(`${word} `))
    const names = subcommands.map(({ name }) => name.slice(word.length + 1))
    return names.length === 0 ? [] : [rule(`'${word} '`, names)]
  })
  const choices = commands.flatMap(({ name, options }) =>
    Object.entries(options).flatMap(([option, { kind }]) =>
      kind?.choices === undefined ? [] : [rule(`'${name} '*'--${option} '`, kind.choices)],
    ),
  )
  const options = commands.map(({ name, options: table }) =>
    rule(
      `'${name} '*`,
      [...Object.keys(table), 'help'].map((option) => `--${option}`),
    ),
  )
  const first = rule("' '", [...words, 'help', '--help', '--version'])
  // The first matching rule wins, so option values must precede option names.
  const rules = [first, ...groups, ...choices, ...options]
  return `# Completion of holdfast for bash. In ~/.bashrc: source <(holdfast completion)
_holdfast() {
  local words=''
  case "\${COMP_WORDS[*]:1:COMP_CWORD-1} " in
${rules.join('\n')}
  esac
  COMPREPLY=($(compgen -W "$words" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _holdfast holdfast
`
}

function rule(pattern: string, words: readonly string[]): string {
  return `    ${pattern}) words='${words.join(' ')}' ;;`
}
