/**
 * The form for the console's token, where the server wants one.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { connection, openSession } from '../data/view.ts'

export function Login(): JSX.Element {
  const [token, setToken] = useState('')
  const [wrong, setWrong] = useState(false)
  const send = async (event: Event): Promise<void> => {
    event.preventDefault()
    await openSession(token)
    setWrong(connection.value === 'locked')
  }
  return (
    <form class="panel login" onSubmit={(event) => void send(event)}>
      <h1>This console requires a token</h1>
      <p class="q">
        Ask the person who started the system: “holdfast up” printed it, or took it from
        HOLDFAST_TOKEN.
      </p>
      <label>
        Token
        <input
          type="password"
          autocomplete="current-password"
          value={token}
          onInput={({ currentTarget }) => setToken(currentTarget.value)}
        />
      </label>
      <div class="row">
        <button type="submit" class="go" disabled={token === ''}>
          Open the console
        </button>
        <span role="alert" class="bad">
          {wrong && 'That is not the token.'}
        </span>
      </div>
    </form>
  )
}
