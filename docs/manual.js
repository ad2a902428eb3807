// A browser would break a flag or a setting at its hyphens, even after the leading ones.
for (const code of document.querySelectorAll("main :not(pre) > code")) {
  if (/^[\w-]{1,30}$/.test(code.textContent)) code.style.whiteSpace = "nowrap";
}
