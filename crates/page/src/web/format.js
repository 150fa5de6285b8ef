// Numbers, sizes, times and JSON as text. A dash stands for a value that is not known.

const numbers = new Intl.NumberFormat('en')

export const number = value => value == null ? '–' : numbers.format(Math.round(value))
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? '' : 's'}`

export function size(bytes) {
  if (bytes == null) return '–'
  const units = ['B', 'kB', 'MB', 'GB', 'TB']
  let unit = 0
  for (; bytes >= 1000 && unit < units.length - 1; unit++) bytes /= 1000
  return `${unit && bytes < 100 ? bytes.toFixed(1) : Math.round(bytes)} ${units[unit]}`
}

export function duration(milliseconds) {
  const units = [['day', 86_400_000], ['hour', 3_600_000], ['minute', 60_000], ['second', 1000]]
  const [name, length] = units.find(([, length]) => milliseconds % length === 0) ?? units.at(-1)
  return count(milliseconds / length, name)
}

// A measured time in its two largest units, as in "5 min 3 s".
export function age(milliseconds) {
  if (milliseconds == null) return '–'
  const [seconds, minutes, hours, days] = [1000, 60_000, 3_600_000, 86_400_000].map(unit => Math.floor(milliseconds / unit))
  if (days) return `${number(days)} d ${hours % 24} h`
  if (hours) return `${hours} h ${minutes % 60} min`
  if (minutes) return `${minutes} min ${seconds % 60} s`
  return `${seconds < 10 ? Math.round(milliseconds / 100) / 10 : seconds} s`
}

// Local time, as in 2026-01-31 14:05:09.123. A producer may have set any number as the timestamp.
export function time(timestamp) {
  const local = new Date(timestamp - new Date(timestamp).getTimezoneOffset() * 60_000)
  return timestamp < 0 || isNaN(local) ? '–' : local.toISOString().replace('T', ' ').replace('Z', '')
}

export function isJson(text) {
  try { JSON.parse(text) } catch { return false }
  return true
}

// Indents JSON, and returns other text as it is. Only white space changes: JSON.stringify would round long numbers.
export function indented(text) {
  if (!isJson(text)) return text
  let depth = 0
  const newLine = () => '\n' + '  '.repeat(Math.min(depth, 20))
  return text.replace(/"(?:\\.|[^"\\])*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, token => {
    if (token === '{' || token === '[') depth++
    if (token === '}' || token === ']') depth--
    if (['{', '[', ','].includes(token)) return token + newLine()
    if (['}', ']'].includes(token)) return newLine() + token
    return token === ':' ? ': ' : token.trim()
  })
}

// A large time or size in a configuration, as in "(7 days)".
export function configInWords({ name, value }) {
  const amount = Number(value)
  if (!Number.isSafeInteger(amount) || amount < 1000) return ''
  if (name.endsWith('.ms')) return `(${duration(amount)})`
  return name.endsWith('.bytes') ? `(${size(amount)})` : ''
}
