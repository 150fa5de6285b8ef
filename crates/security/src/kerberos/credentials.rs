//! Kerberos credentials of a login, from the options of Java's `Krb5LoginModule`.

use crate::SecurityError;
use libgssapi::credential::Cred;
use libgssapi::error::{Error, MajorFlags};
use libgssapi_sys::{
    GSS_C_ACCEPT, GSS_C_INITIATE, GSS_S_COMPLETE, gss_OID_desc, gss_OID_set_desc, gss_acquire_cred_from,
    gss_buffer_desc, gss_import_name, gss_key_value_element_desc, gss_key_value_set_desc, gss_release_name,
};
use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::ptr::null_mut;

/// Object ids of the Kerberos mechanism (1.2.840.113554.1.2.2) and of its principal names.
const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
const PRINCIPAL: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";

/// Where the keys and tickets of a login are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The client's or server's own principal. `None` leaves the choice to the library.
    pub principal: Option<String>,
    /// Path of the keytab. `None` means the system's default.
    keytab: Option<String>,
    /// `Some` if tickets come from a cache that another program renews; the inner `None` means the default cache.
    /// Otherwise tickets are requested with the keytab.
    cache: Option<Option<String>>,
}

impl Credentials {
    pub fn new(options: &BTreeMap<String, String>) -> Credentials {
        let option = |name: &str| options.get(name).map(|text| text.trim().to_owned());
        let is_set = |name: &str| option(name).is_some_and(|text| text.eq_ignore_ascii_case("true"));
        // If both are set, the keytab is used.
        let uses_cache = is_set("useTicketCache") && !is_set("useKeyTab");
        Credentials {
            principal: option("principal"),
            keytab: option("keyTab"),
            cache: uses_cache.then(|| option("ticketCache")),
        }
    }

    /// Credentials to authenticate clients. The keytab is read each time, because it may have changed.
    pub fn to_accept(&self) -> Result<Cred, SecurityError> {
        let store = self.keytab.iter().map(|keytab| (c"keytab", keytab.clone()));
        self.acquire(GSS_C_ACCEPT, store.collect())
    }

    /// Credentials to log in to other nodes. The library gets new tickets when half of their lifetime is over.
    pub fn to_initiate(&self) -> Result<Cred, SecurityError> {
        let mut store = Vec::new();
        match &self.cache {
            Some(cache) => store.extend(cache.iter().map(|cache| (c"ccache", cache.clone()))),
            None => {
                let principal = self.principal.as_deref().unwrap_or_default();
                let keytab = self.keytab.as_deref().unwrap_or_default();
                // Use a ticket cache in memory, so that the tickets of other programs do not change.
                store.push((c"ccache", format!("MEMORY:ottla {principal} {keytab}")));
                store.extend(self.keytab.iter().map(|keytab| (c"client_keytab", keytab.clone())));
            }
        }
        self.acquire(GSS_C_INITIATE, store)
    }

    fn acquire(&self, usage: u32, store: Vec<(&CStr, String)>) -> Result<Cred, SecurityError> {
        let acquired = acquire(self.principal.as_deref(), usage, &store);
        acquired.map_err(|error| {
            let principal = self.principal.as_deref().unwrap_or("any principal");
            let place = store.last().map_or("", |(_, place)| place);
            format!("no Kerberos credentials for {principal} ({place}): {error}").into()
        })
    }
}

/// Calls `gss_acquire_cred_from`. Only this function accepts a keytab without changing the environment of the whole
/// process.
fn acquire(principal: Option<&str>, usage: u32, store: &[(&CStr, String)]) -> Result<Cred, Error> {
    let failed = |major, minor| Error {
        major: MajorFlags::from_bits_retain(major),
        minor,
    };
    let bad_name = |_| failed(MajorFlags::GSS_S_BAD_NAME.bits(), 0);
    let places: Result<Vec<CString>, _> = store.iter().map(|(_, place)| CString::new(place.as_str())).collect();
    let places = places.map_err(bad_name)?;
    let mut elements: Vec<gss_key_value_element_desc> = store
        .iter()
        .zip(&places)
        .map(|((key, _), place)| gss_key_value_element_desc {
            key: key.as_ptr(),
            value: place.as_ptr(),
        })
        .collect();
    let store = gss_key_value_set_desc {
        count: elements.len() as u32,
        elements: elements.as_mut_ptr(),
    };
    let oid = |bytes: &'static [u8]| gss_OID_desc {
        length: bytes.len() as u32,
        elements: bytes.as_ptr().cast_mut().cast(),
    };
    let mut kerberos = oid(KERBEROS);
    let mut kind = oid(PRINCIPAL);
    let mut mechanisms = gss_OID_set_desc {
        count: 1,
        elements: &raw mut kerberos,
    };
    let mut minor = 0;
    let mut name = null_mut();
    let mut credentials = null_mut();
    // SAFETY: all pointers are valid until the end of this function. The library only writes to `minor`, `name` and
    // `credentials`. The name is released once, and the credentials have one owner from here on.
    unsafe {
        if let Some(principal) = principal {
            let mut text = gss_buffer_desc {
                length: principal.len(),
                value: principal.as_ptr().cast_mut().cast(),
            };
            let major = gss_import_name(&raw mut minor, &raw mut text, &raw mut kind, &raw mut name);
            if major != GSS_S_COMPLETE {
                return Err(failed(major, minor));
            }
        }
        let major = gss_acquire_cred_from(
            &raw mut minor,
            name,
            u32::MAX,
            &raw mut mechanisms,
            usage as i32,
            &raw const store,
            &raw mut credentials,
            null_mut(),
            null_mut(),
        );
        let mut ignored = 0;
        gss_release_name(&raw mut ignored, &raw mut name);
        match major {
            GSS_S_COMPLETE => Ok(Cred::from_c(credentials)),
            _ => Err(failed(major, minor)),
        }
    }
}
