//! Parses URL-encoded and multipart forms.

use axum::http::{HeaderMap, header};

/// The first field with this name.
pub fn field(headers: &HeaderMap, body: &[u8], name: &str) -> Option<String> {
    let kind = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    let (kind, parameters) = kind.split_once(';').unwrap_or((kind, ""));
    match kind.trim().to_ascii_lowercase().as_str() {
        "application/x-www-form-urlencoded" => {
            let mut fields = form_urlencoded::parse(body);
            fields.find(|(known, _)| known == name).map(|(_, value)| value.into_owned())
        }
        "multipart/form-data" => {
            let boundary = parameters.split(';').find_map(|it| it.trim().strip_prefix("boundary="));
            multipart_field(&String::from_utf8_lossy(body), boundary?.trim_matches('"'), name)
        }
        _ => None,
    }
}

/// Finds a field in a multipart form, where each part has headers, an empty line and a value.
fn multipart_field(body: &str, boundary: &str, name: &str) -> Option<String> {
    let body = format!("\r\n{body}");
    let named = [format!("name=\"{name}\""), format!("name={name}")];
    body.split(&format!("\r\n--{boundary}")).find_map(|part| {
        let (head, value) = part.split_once("\r\n\r\n")?;
        let is_named = |it: &str| named.iter().any(|named| named == it.trim());
        head.split([';', '\r', '\n']).any(is_named).then(|| value.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(kind: &'static str, body: &str) -> Option<String> {
        let headers = [(header::CONTENT_TYPE, kind.parse().unwrap())].into_iter().collect();
        field(&headers, body.as_bytes(), "value")
    }

    #[test]
    fn a_field_is_found_in_both_kinds_of_forms() {
        let plain = "application/x-www-form-urlencoded; charset=utf-8";
        assert_eq!(value(plain, "a=1&value=%2B5&value=6").as_deref(), Some("+5"));
        assert_eq!(value(plain, "value").as_deref(), Some(""));
        assert_eq!(value(plain, "other=5"), None);
        assert_eq!(value("application/json", "{\"value\":5}"), None);
        assert_eq!(value("text/plain", "value=5"), None);
        let parts = "multipart/form-data; boundary=\"-x\"";
        let part = |name, value| {
            format!("---x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        };
        let body = [part("a", "1"), part("value", "-7"), "---x--\r\n".to_owned()].concat();
        assert_eq!(value(parts, &body).as_deref(), Some("-7"));
        assert_eq!(value(parts, &part("a", "value")), None);
        assert_eq!(value("multipart/form-data", &body), None);
    }
}
