// Requests to the cluster, with a token if it requires one.

const KEY = "token";

const given = new URLSearchParams(location.hash.slice(1)).get(KEY);
if (given) {
  keepToken(given);
  history.replaceState(null, "", location.pathname);
}

export function keepToken(token) {
  sessionStorage.setItem(KEY, token);
}

export function ask(path, options = {}) {
  const token = sessionStorage.getItem(KEY);
  const headers = token ? { authorization: `Bearer ${token}` } : {};
  return fetch(path, { ...options, headers });
}
