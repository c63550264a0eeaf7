/**
 * Text that can be copied with one click: a button, and blocks of JSON or of a stack trace.
 */
import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { notify } from './dialog.tsx'
import { Icon } from './icon.tsx'
import { formatCount } from './quantity.tsx'

/** Browsers have no `navigator.clipboard` on plain HTTP beyond localhost. */
async function copy(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text)
    return true
  } catch {
    const write = (event: ClipboardEvent): void => {
      event.clipboardData?.setData('text/plain', text)
      event.preventDefault()
    }
    document.addEventListener('copy', write)
    const isCopied = document.execCommand('copy')
    document.removeEventListener('copy', write)
    return isCopied
  }
}

/** @param what `stack` gives "Copy stack". */
export function Copy({ what, text }: Record<'what' | 'text', string>): JSX.Element {
  const run = async (): Promise<void> =>
    notify((await copy(text)) ? `Copied the ${what}.` : 'The browser refused to copy.')
  return (
    <button type="button" class="small" onClick={() => void run()}>
      <Icon name="copy" />
      Copy {what}
    </button>
  )
}

const shownMax = 20_000
const token = /("(?:[^"\\]|\\.)*":?|\b(?:true|false|null)\b|-?\d[\d.e+-]*)/

/** Indented and coloured. A long value is cut until the reader asks for all of it. */
export function JsonView({ of }: { readonly of: unknown }): JSX.Element {
  const [isWhole, setWhole] = useState(false)
  const text = useMemo(() => jsonText(of), [of])
  const parts = useMemo(() => text.slice(0, shownMax).split(token), [text])
  const classOf = (part: string): string =>
    part.endsWith(':') ? 'q' : part.startsWith('"') ? 'acc' : 'warn'
  return (
    <>
      <pre class="json">
        {isWhole
          ? text
          : parts.map((part, at) => (at % 2 ? <span class={classOf(part)}>{part}</span> : part))}
      </pre>
      {text.length > shownMax && !isWhole && (
        <button type="button" class="small" onClick={() => setWhole(true)}>
          Show all {formatCount(text.length)} characters
        </button>
      )}
    </>
  )
}

export const jsonText = (value: unknown): string => JSON.stringify(value, null, 2) ?? 'undefined'
